// Command rawsctp stands in front of agnhost. Where the kernel has no SCTP sockets, it plays the first exchange of an
// association (INIT and INIT ACK, RFC 9260) with raw sockets for `connect --protocol=sctp` and `porter`.
// Everything else is agnhost's, and so is SCTP on a kernel that has it.
package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	probe "k8s.io/kubernetes/test/images/agnhost/connect"
)

const (
	agnhost = "/usr/bin/agnhost"
	network = "ip4:132"
	size    = 32 // of the common header and one chunk without parameters

	chunkInit, chunkInitAck = 1, 2
)

var big = binary.BigEndian

func main() {
	err := run(os.Args)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = errors.New("TIMEOUT") // agnhost's word
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(words []string) error {
	if _, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, syscall.IPPROTO_SCTP); err != nil {
		if slices.Contains(words, "--protocol=sctp") {
			address := slices.IndexFunc(words, func(word string) bool { return strings.Contains(word, ":") })
			if address < 0 {
				return errors.New("connect needs HOST:PORT")
			}
			return connect(words[address], after("--timeout=", words))
		}
		if port, _, found := strings.Cut(after("SERVE_SCTP_PORT_", os.Environ()), "="); found && slices.Contains(words, "porter") {
			return serve(port)
		}
	}
	// Suites probe thousands of times, and starting all of agnhost costs much more than its command `connect`.
	if len(words) > 1 && words[1] == "connect" {
		probe.CmdConnect.SetArgs(words[2:])
		return probe.CmdConnect.Execute()
	}
	return syscall.Exec(agnhost, words, os.Environ())
}

func after(prefix string, words []string) string {
	for _, word := range words {
		if rest, found := strings.CutPrefix(word, prefix); found {
			return rest
		}
	}
	return ""
}

func packet(from, to uint16, tag uint32, chunk byte) []byte {
	data := make([]byte, size)
	big.PutUint16(data, from)
	big.PutUint16(data[2:], to)
	big.PutUint32(data[4:], tag)
	data[12], data[15] = chunk, size-12
	big.PutUint32(data[16:], rand.Uint32()|1) // the tag that the answer has to carry
	big.PutUint32(data[20:], 65536)           // the window
	data[25], data[27] = 1, 1                 // streams
	binary.LittleEndian.PutUint32(data[8:], crc32.Checksum(data, crc32.MakeTable(crc32.Castagnoli)))
	return data
}

func connect(target, timeout string) error {
	server, badTarget := netip.ParseAddrPort(target)
	patience, badTimeout := time.ParseDuration(timeout)
	socket, noSocket := net.ListenPacket(network, "")
	if err := errors.Join(badTarget, badTimeout, noSocket); err != nil {
		return err
	}
	question := packet(uint16(40000+rand.IntN(20000)), server.Port(), 0, chunkInit)
	// A raw socket reports a drop by the local firewall as EPERM. An SCTP socket times out instead.
	_, err := socket.WriteTo(question, &net.IPAddr{IP: server.Addr().AsSlice()})
	if err != nil && !errors.Is(err, syscall.EPERM) {
		return err
	}
	socket.SetDeadline(time.Now().Add(patience))
	for data := make([]byte, 1500); ; {
		length, _, err := socket.ReadFrom(data)
		if err != nil || length >= size && data[12] == chunkInitAck && slices.Equal(data[4:8], question[16:20]) {
			return err
		}
	}
}

// serve listens at each address by itself, so that an answer comes from the address that was asked.
func serve(text string) error {
	port, badPort := strconv.ParseUint(text, 10, 16)
	addresses, noAddresses := net.InterfaceAddrs()
	if err := errors.Join(badPort, noAddresses); err != nil {
		return err
	}
	failed := make(chan error)
	for _, address := range addresses {
		if ip := address.(*net.IPNet).IP.To4(); ip != nil {
			go func() { failed <- answer(ip, uint16(port)) }()
		}
	}
	return <-failed
}

func answer(ip net.IP, port uint16) error {
	socket, err := net.ListenPacket(network, ip.String())
	if err != nil {
		return err
	}
	for data := make([]byte, 1500); ; {
		length, client, err := socket.ReadFrom(data)
		if err != nil {
			return err
		}
		if length >= size && data[12] == chunkInit && big.Uint16(data[2:]) == port {
			socket.WriteTo(packet(port, big.Uint16(data), big.Uint32(data[16:]), chunkInitAck), client)
		}
	}
}
