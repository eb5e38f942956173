package main

// A simulated agent's WebSocket. It follows agent/core/policies/channel.py and
// agent/features/pods/{claims,fresh}.py, with the messages of apis/controlplane/holds.py.

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/gorilla/websocket"
)

// The last bytes of the addresses that new Pods get. The others stand for a Node's existing Pods.
const firstHost, lastHost = 32, 254

// signal wakes one goroutine. Signals that it has not received yet count as one.
type signal chan struct{}

func (s signal) raise() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// wait returns false if the context has ended.
func (s signal) wait(ctx context.Context) bool {
	select {
	case <-s:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

type claim struct {
	Container string   `json:"container"`
	Namespace string   `json:"namespace"`
	Name      string   `json:"name"`
	IPs       []string `json:"ips"`
	Version   int64    `json:"version"`
	Fresh     bool     `json:"fresh,omitempty"`
	Held      bool     `json:"held,omitempty"`
	decision  *reply
}

// reply is a Decision or FreshAddresses.
type reply struct {
	Type, Container, Refusal string
	Holds                    []struct{}
	IPs                      []string
	Number                   int
}

type channel struct {
	*agent
	unacknowledged, unsentChanged, refillDue signal

	lock       sync.Mutex
	position   json.RawMessage // of the last checkpoint
	version    int64           // in that position
	minVersion int64
	urgent     bool              // a checkpoint since the last acknowledgement was
	latest     map[string]Answer // by type
	unsent     map[string]bool
	claims     map[string]*claim // by container
	progressed chan struct{}     // closed and replaced after each checkpoint and decision

	nextHost           int
	used, fresh, taken map[string]bool // taken: since the last query
	announced          int64           // the version of the last announcement
	queries            int
	retry              float64
	refillAt           time.Time // zero unless a refill is scheduled
}

func startChannel(a *agent) *channel {
	c := &channel{
		agent: a, unacknowledged: make(signal, 1), unsentChanged: make(signal, 1), refillDue: make(signal, 1),
		latest: map[string]Answer{}, unsent: map[string]bool{}, claims: map[string]*claim{},
		progressed: make(chan struct{}),
		used:       map[string]bool{}, fresh: map[string]bool{}, taken: map[string]bool{}, retry: 0.5,
	}
	c.sendClaims()
	c.refillDue.raise()
	go c.acknowledge()
	go c.refill()
	return c
}

// query returns the parameters with which the watch requests checkpoints.
func (c *channel) query() string {
	c.lock.Lock()
	defer c.lock.Unlock()
	c.urgent = true // for the first checkpoint of that watch
	return fmt.Sprintf("&checkpoints=1&minPodVersion=%d", c.minVersion)
}

// realize records a checkpoint as enforced.
func (c *channel) realize(document []byte) {
	checkpoint := struct {
		Position        json.RawMessage
		MinVersion      int64
		Ended           []struct{}
		Urgent          bool
		PostponeReports float64
	}{Position: []byte("{}")}
	var position struct{ Version int64 }
	if json.Unmarshal(document, &checkpoint) != nil || json.Unmarshal(checkpoint.Position, &position) != nil {
		panic("invalid checkpoint: " + string(document))
	}
	if c.postponement() > 0 {
		defer c.changed.raise()
	}
	c.postponed.Store(time.Now().Add(duration(checkpoint.PostponeReports)).UnixNano())
	c.lock.Lock()
	defer c.lock.Unlock()
	c.position, c.version, c.minVersion = checkpoint.Position, position.Version, checkpoint.MinVersion
	c.urgent = c.urgent || checkpoint.Urgent || len(checkpoint.Ended) > 0
	c.progress()
	c.unacknowledged.raise()
}

func (c *channel) acknowledge() {
	var last json.RawMessage
	var sentAt, repaidAt time.Time
	later := time.AfterFunc(0, c.unacknowledged.raise)
	for c.unacknowledged.wait(c.ctx) {
		c.lock.Lock()
		now, due := time.Now(), sentAt.Add(duration(c.Routine))
		if c.urgent {
			due = repaidAt.Add(-duration((c.Burst - 1) * c.Interval))
		}
		switch {
		case bytes.Equal(last, c.position):
			c.urgent = false
		case due.After(now):
			later.Reset(due.Sub(now))
		default:
			if repaidAt.Before(now) {
				repaidAt = now
			}
			last, c.urgent, sentAt, repaidAt = c.position, false, now, repaidAt.Add(duration(c.Interval))
			c.send(Answer{"type": "Acknowledgement", "position": last})
		}
		c.lock.Unlock()
	}
}

// keepOpen maintains the WebSocket until the watch ends.
func (c *channel) keepOpen(watch context.Context) {
	for backoff := 0.1; watch.Err() == nil; {
		if c.exchange(watch) {
			backoff = 0.1
			c.sleep(0.5)
		} else {
			c.sleep(jitter(backoff))
			backoff = min(2*backoff, 5)
		}
		if watch.Err() == nil {
			c.retries.Add(1)
		}
	}
}

// exchange serves one connection, and returns whether it could be opened.
func (c *channel) exchange(watch context.Context) bool {
	transport := c.client.Transport.(*http.Transport)
	dialer := websocket.Dialer{
		NetDialContext: transport.DialContext, TLSClientConfig: transport.TLSClientConfig,
		HandshakeTimeout: 30 * time.Second,
	}
	socket, _, err := dialer.DialContext(watch, "wss://"+c.address()+"/agentwatch?nodeName="+c.node, c.header())
	if err != nil {
		return false
	}
	defer socket.Close()
	c.channels.Add(1)
	defer c.channels.Add(-1)
	ctx, cancel := context.WithCancel(watch)
	defer cancel()
	go func() {
		defer cancel()
		for {
			var message reply
			if socket.ReadJSON(&message) != nil {
				return
			}
			c.receive(&message)
		}
	}()
	c.lock.Lock()
	for _, message := range c.latest {
		c.send(message)
	}
	c.lock.Unlock()
	for c.unsentChanged.wait(ctx) {
		for _, message := range c.takeUnsent() {
			if socket.WriteMessage(websocket.BinaryMessage, message) != nil {
				return true
			}
		}
	}
	return true
}

func (c *channel) takeUnsent() (messages [][]byte) {
	c.lock.Lock()
	defer c.lock.Unlock()
	for kind := range c.unsent {
		messages = append(messages, encode(c.latest[kind]))
		c.messages[kind].Add(1)
	}
	clear(c.unsent)
	return messages
}

func (c *channel) receive(message *reply) {
	c.lock.Lock()
	defer c.lock.Unlock()
	if entry := c.claims[message.Container]; entry != nil {
		entry.decision = message
		if entry.Held && message.Refusal == "" && len(message.Holds) == 0 {
			c.closeClaim(entry.Container)
		}
		c.progress()
	} else if message.Type == "FreshAddresses" && message.Number == c.queries {
		delay := jitter(c.retry) * c.Factor
		c.retry = min(2*c.retry, 15)
		for _, ip := range message.IPs {
			if !c.taken[ip] {
				c.fresh[ip], delay = true, 0
			}
		}
		c.refillAfter(delay)
	}
}

// refill queries the free addresses that are not known to be fresh.
func (c *channel) refill() {
	for c.refillDue.wait(c.ctx) {
		c.lock.Lock()
		c.queries++
		c.refillAt = time.Time{}
		clear(c.taken)
		var unknown []string
		for host := firstHost; host <= lastHost; host++ {
			if ip := c.ip(host); !c.used[ip] && !c.fresh[ip] {
				unknown = append(unknown, ip)
			}
		}
		if unknown != nil {
			c.send(Answer{"type": "AddressQuery", "ips": unknown, "version": c.announced, "number": c.queries})
		}
		c.lock.Unlock()
	}
}

// allocate returns the next free address, or "" if there is none, and whether it is fresh.
func (c *channel) allocate() (string, bool) {
	c.lock.Lock()
	defer c.lock.Unlock()
	for range lastHost - firstHost + 1 {
		ip := c.ip(firstHost + c.nextHost%(lastHost-firstHost+1))
		if c.nextHost++; !c.used[ip] {
			isFresh := c.fresh[ip]
			delete(c.fresh, ip)
			c.used[ip], c.taken[ip], c.retry = true, true, 0.5
			c.refillAfter(1)
			return ip, isFresh
		}
	}
	return "", false
}

// release frees a Pod's address, and closes its claim.
func (c *channel) release(container, ip string) {
	c.lock.Lock()
	defer c.lock.Unlock()
	delete(c.used, ip)
	c.closeClaim(container)
	c.retry = 0.5
	c.refillAfter(1)
}

// admit sends a claim, and returns its decision once this Node has the Pod's version. That is nil after a timeout.
func (c *channel) admit(entry *claim, timeout time.Duration) *reply {
	ctx, cancel := context.WithTimeout(c.ctx, timeout)
	defer cancel()
	c.lock.Lock()
	defer c.lock.Unlock()
	c.claims[entry.Container], c.announced = entry, max(c.announced, entry.Version)
	c.sendClaims()
	for entry.decision == nil || c.version < entry.Version {
		progressed := signal(c.progressed)
		c.lock.Unlock()
		inTime := progressed.wait(ctx)
		c.lock.Lock()
		if !inTime {
			return nil
		}
	}
	if entry.Held = len(entry.decision.Holds) > 0; entry.Held {
		c.sendClaims()
	} else {
		c.closeClaim(entry.Container)
	}
	return entry.decision
}

func (c *channel) ip(host int) string { return fmt.Sprint(c.Prefixes[c.node], host) }

// The callers of the remaining methods hold the lock.

// send sends a message now and on each new connection, until another of its type replaces it.
func (c *channel) send(message Answer) {
	kind := message["type"].(string)
	c.latest[kind], c.unsent[kind] = message, true
	c.unsentChanged.raise()
}

func (c *channel) sendClaims() {
	c.send(Answer{"type": "Claims", "claims": slices.AppendSeq([]*claim{}, maps.Values(c.claims))})
}

func (c *channel) closeClaim(container string) {
	if c.claims[container] != nil {
		delete(c.claims, container)
		c.sendClaims()
	}
}

func (c *channel) progress() {
	close(c.progressed)
	c.progressed = make(chan struct{})
}

// refillAfter schedules a refill, unless an earlier one is scheduled.
func (c *channel) refillAfter(seconds float64) {
	due := time.Now().Add(duration(seconds))
	if c.refillAt.IsZero() || due.Before(c.refillAt) {
		c.refillAt = due
		time.AfterFunc(duration(seconds), func() {
			c.lock.Lock()
			defer c.lock.Unlock()
			if c.refillAt.Equal(due) {
				c.refillDue.raise()
			}
		})
	}
}
