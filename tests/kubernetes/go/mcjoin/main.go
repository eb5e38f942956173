// Command mcjoin sends UDP packets to an IPv4 multicast group, or joins the group and counts its packets.
// It stands in for the tool of that name, which Debian does not package, and has the options that Antrea's suite uses.
package main

import (
	"errors"
	"flag"
	"fmt"
	"log"
	"net/netip"
	"os"
	"syscall"
	"time"
)

var (
	sender   = flag.Bool("s", false, "send instead of receiving")
	port     = flag.Int("p", 1234, "UDP port")
	count    = flag.Int("c", -1, "exit after this number of packets")
	interval = flag.Int("f", 100, "milliseconds between sent packets")
	ttl      = flag.Int("t", 1, "TTL of sent packets")
	delay    = flag.Int("w", 0, "seconds to wait before starting")
	timeout  = flag.Int("W", 90, "exit after this number of seconds")
	_        = flag.Bool("o", true, "plain output, which is the only format")
)

func main() {
	flag.Parse()
	address, err := netip.ParseAddr(flag.Arg(0))
	if err != nil || !address.Is4() || !address.IsMulticast() || flag.NArg() != 1 {
		log.Fatal("pass one IPv4 multicast group after the options")
	}
	group := &syscall.SockaddrInet4{Addr: address.As4(), Port: *port}
	time.Sleep(time.Duration(*delay) * time.Second)
	deadline := time.Now().Add(time.Duration(*timeout) * time.Second)
	socket, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_DGRAM|syscall.SOCK_NONBLOCK, 0)
	check(err)
	transfer := receive
	if *sender {
		transfer = send
	}
	fmt.Printf("Total: %d packets\n", transfer(socket, group, deadline))
}

func send(socket int, group *syscall.SockaddrInet4, deadline time.Time) (total int) {
	check(syscall.SetsockoptInt(socket, syscall.IPPROTO_IP, syscall.IP_MULTICAST_TTL, *ttl))
	for ; total != *count && time.Now().Before(deadline); total++ {
		check(syscall.Sendto(socket, make([]byte, 100), 0, group))
		time.Sleep(time.Duration(*interval) * time.Millisecond)
	}
	return total
}

// receive binds to the group's address. Package net would bind to 0.0.0.0, and count other groups' packets too.
func receive(socket int, group *syscall.SockaddrInet4, deadline time.Time) (total int) {
	check(syscall.Bind(socket, group))
	membership := &syscall.IPMreq{Multiaddr: group.Addr}
	check(syscall.SetsockoptIPMreq(socket, syscall.IPPROTO_IP, syscall.IP_ADD_MEMBERSHIP, membership))
	file := os.NewFile(uintptr(socket), "socket")
	check(file.SetReadDeadline(deadline))
	for buffer := make([]byte, 1500); total != *count; total++ {
		_, err := file.Read(buffer)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			break
		}
		check(err)
	}
	return total
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
