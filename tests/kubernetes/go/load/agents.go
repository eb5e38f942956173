package main

// Simulated agents. They follow agent/core/policies/{watch,heartbeat,report}.py and
// agent/features/statistics/reporter.py, and realize every policy immediately. See also channel.go.

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
)

// Crowd describes the simulated agents. Durations are in seconds.
type Crowd struct {
	Replicas   []string          // host:port
	Tokens     map[string]string // by Node
	Query      string            // additional parameters of the watch
	Opening    float64           // timeout until the first bookmark
	Silence    float64           // timeout after it
	Spread     float64           // longest random delay of a status report
	Statistics float64           // period of the statistics reports

	Acknowledge bool              // request checkpoints; otherwise behave like an older agent
	Interval    float64           // least mean time between acknowledgements
	Routine     float64           // time between those that are not urgent
	Burst       float64           // urgent ones without a pause
	Factor      float64           // for the delay before an address is queried again
	Prefixes    map[string]string // by Node: its Pod addresses without their last byte
}

type crowd struct {
	Crowd
	ctx                    context.Context
	stop                   context.CancelFunc
	agents                 []*agent
	retries, failedReports atomic.Int64
	channels               atomic.Int64             // open WebSockets
	messages               map[string]*atomic.Int64 // sent on them, by type
}

var running = &crowd{stop: func() {}}

type agent struct {
	*crowd
	node      string
	client    *http.Client
	replica   atomic.Int64
	synced    atomic.Bool
	postponed atomic.Int64 // Unix nanoseconds until which it sends no reports
	digest    string       // of the Node summaries that it has
	supported atomic.Bool  // the current watch has checkpoints
	changed   signal
	channel   *channel

	mutex    sync.Mutex
	policies map[string]uint64 // generation by UID
	pending  map[string]uint64 // those not reported yet
	awaited  int               // snapshots and measured policies received
	sent     int               // how many of them have been reported
}

// startAgents replaces the running agents. The new ones all connect at once.
func startAgents(command Command) (Answer, error) {
	running.stop()
	for _, a := range running.agents {
		a.client.CloseIdleConnections()
	}
	running = &crowd{Crowd: command.Crowd}
	running.messages = map[string]*atomic.Int64{"Acknowledgement": {}, "Claims": {}, "AddressQuery": {}}
	running.ctx, running.stop = context.WithCancel(context.Background())
	for node := range running.Tokens {
		number := len(running.agents)
		// The controller limits connections per address, so each agent has its own.
		source := &net.TCPAddr{IP: net.IPv4(127, 1, byte(number>>8), byte(number))}
		a := &agent{crowd: running, node: node, changed: make(signal, 1)}
		a.client = &http.Client{Transport: &http.Transport{
			DialContext:         (&net.Dialer{LocalAddr: source, Timeout: 10 * time.Second}).DialContext,
			TLSClientConfig:     &tls.Config{InsecureSkipVerify: true, CurvePreferences: []tls.CurveID{tls.X25519}},
			TLSHandshakeTimeout: 10 * time.Second,
			IdleConnTimeout:     80 * time.Second,
		}}
		a.replica.Store(int64(number))
		running.agents = append(running.agents, a)
		a.channel = startChannel(a)
		go a.watch()
		go a.reportStatus()
		go a.reportStatistics()
	}
	return Answer{}, nil
}

// agentStatus counts the agents that have their state, and those that have also reported it and the last
// measured policy. Reports caused by Pod churn are ignored, since some are always pending.
func agentStatus(Command) (Answer, error) {
	synced, reported, unsupported := 0, 0, int64(0)
	for _, a := range running.agents {
		a.mutex.Lock()
		if a.synced.Load() {
			synced++
			if !a.supported.Load() {
				unsupported++
			}
			if a.sent == a.awaited {
				reported++
			}
		}
		a.mutex.Unlock()
	}
	messages := map[string]int64{}
	for kind, count := range running.messages {
		messages[kind] = count.Load()
	}
	return Answer{
		"synced": synced, "reported": reported, "retries": running.retries.Load(),
		"failedReports": running.failedReports.Load(), "messages": messages,
		"opened their channels": running.channels.Load() + unsupported,
	}, nil
}

func duration(seconds float64) time.Duration { return time.Duration(seconds * float64(time.Second)) }

func jitter(seconds float64) float64 { return seconds * (1 - rand.Float64()/2) }

// sleep returns false if the agent was stopped.
func (a *agent) sleep(seconds float64) bool {
	select {
	case <-time.After(duration(seconds)):
	case <-a.ctx.Done():
	}
	return a.ctx.Err() == nil
}

func (a *agent) address() string { return a.Replicas[int(a.replica.Load())%len(a.Replicas)] }

func (a *agent) header() http.Header {
	return http.Header{"Authorization": {"Bearer " + a.Tokens[a.node]}, "User-Agent": {"antrea-agent"}}
}

func (a *agent) request(ctx context.Context, method, path, accept, body string) (io.ReadCloser, error) {
	request, err := http.NewRequestWithContext(ctx, method, "https://"+a.address()+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header = a.header()
	request.Header.Set("Accept", accept)
	request.Header.Set("Content-Type", "application/json")
	response, err := a.client.Do(request)
	if err != nil {
		return nil, err
	}
	if response.StatusCode >= 400 {
		io.Copy(io.Discard, response.Body)
		response.Body.Close()
		return nil, errors.New(response.Status)
	}
	return response.Body, nil
}

func (a *agent) post(path, body string) bool {
	ctx, cancel := context.WithTimeout(a.ctx, 30*time.Second)
	defer cancel()
	response, err := a.request(ctx, "POST", path, "application/json", body)
	if err != nil {
		a.failedReports.Add(1)
		return false
	}
	io.Copy(io.Discard, response)
	response.Close()
	return true
}

// watch reconnects with backoff, to the next replica. It always requests the full state.
func (a *agent) watch() {
	var last *event
	for backoff, patience := 0.1, 1.0; ; backoff = min(2*backoff, 5) {
		began := time.Now()
		ctx, cancel := context.WithCancel(a.ctx)
		timeout := time.AfterFunc(duration(a.Opening*patience), cancel)
		a.read(ctx, func(frame []byte) {
			limit := a.Opening
			if a.synced.Load() {
				limit = a.Silence
			}
			timeout.Reset(duration(limit * patience))
			if waiting := current.Load(); waiting != nil && waiting != last && bytes.Contains(frame, waiting.needle) {
				last = waiting
				a.awaitReport()
				waiting.seen(time.Now())
			}
		})
		if !timeout.Stop() {
			patience = min(2*patience, 32)
		}
		cancel()
		a.synced.Store(false)
		a.retries.Add(1)
		a.replica.Add(1)
		if time.Since(began) > 5*time.Second {
			backoff = 0.1
		}
		if !a.sleep(jitter(backoff)) {
			return
		}
	}
}

// read follows one stream until it fails.
func (a *agent) read(ctx context.Context, received func(frame []byte)) {
	path := "/agentwatch?nodeName=" + a.node + a.Query
	if a.Acknowledge {
		path += a.channel.query()
	}
	if a.digest != "" {
		path += "&nodeDigest=" + a.digest
	}
	a.supported.Store(false)
	body, err := a.request(ctx, "GET", path, "application/vnd.kubernetes.protobuf", "")
	if err != nil {
		return
	}
	defer body.Close()
	a.mutex.Lock()
	a.policies, a.pending = map[string]uint64{}, map[string]uint64{}
	a.mutex.Unlock()
	stream := &frames{reader: bufio.NewReader(body), proto: true}
	for {
		frame, bookmark, err := stream.next()
		if err != nil {
			return
		}
		if string(field(frame, 1)) == "CHECKPOINT" {
			a.channel.realize(field(field(frame, 2), 1))
			if !a.supported.Swap(true) {
				go a.channel.keepOpen(ctx)
			}
		} else if bookmark && !a.synced.Load() {
			a.awaitReport()
			a.synced.Store(true)
		} else if a.apply(frame) && a.synced.Load() {
			a.changed.raise()
		}
		received(frame)
		if len(frame) > 64<<10 { // thousands of agents would each keep a buffer for all Node summaries
			stream.buffer = nil
		}
	}
}

// awaitReport triggers a report that agentStatus waits for.
func (a *agent) awaitReport() {
	a.mutex.Lock()
	defer a.mutex.Unlock()
	a.awaited++
	a.changed.raise()
}

// apply records a WatchEvent, and returns whether there is a new status to report.
func (a *agent) apply(frame []byte) bool {
	envelope := bytes.TrimPrefix(field(field(frame, 2), 1), []byte("k8s\x00"))
	kind := string(field(field(envelope, 1), 2))
	if strings.HasPrefix(kind, "NodeSummaries") {
		a.digest = string(field(field(envelope, 2), 4))
	}
	if kind != "NetworkPolicy" {
		return false
	}
	metadata := field(field(envelope, 2), 1)
	name := string(field(metadata, 1))
	generation, _ := protowire.ConsumeVarint(field(metadata, 7))
	a.mutex.Lock()
	defer a.mutex.Unlock()
	if string(field(frame, 1)) == "DELETED" {
		delete(a.policies, name)
		delete(a.pending, name)
		return false
	}
	if known, found := a.policies[name]; found && known == generation {
		return false
	}
	a.policies[name], a.pending[name] = generation, generation
	return true
}

// field returns the content of a protobuf field, or nil.
func field(message []byte, wanted protowire.Number) []byte {
	for {
		number, kind, size := protowire.ConsumeField(message)
		if size < 0 {
			return nil
		}
		if number == wanted {
			value := message[protowire.SizeTag(number):size]
			if kind == protowire.BytesType {
				value, _ = protowire.ConsumeBytes(value)
			}
			return value
		}
		message = message[size:]
	}
}

// postponement returns the seconds for which the controller wants no reports.
func (a *agent) postponement() float64 {
	return max(0, time.Until(time.Unix(0, a.postponed.Load())).Seconds())
}

func (a *agent) reportStatus() {
	for a.changed.wait(a.ctx) {
		for delay, backoff := 0.05+a.Spread*rand.Float64(), 5.0; a.sleep(delay) && !a.sendPending(); {
			delay, backoff = jitter(backoff), min(2*backoff, 300)
		}
	}
}

func (a *agent) sendPending() bool {
	if seconds := a.postponement(); seconds > 0 {
		time.AfterFunc(duration(seconds), a.changed.raise)
		return true
	}
	var names, reports []string
	a.mutex.Lock()
	awaited := a.awaited
	for name, generation := range a.pending {
		names = append(names, name)
		reports = append(reports, fmt.Sprintf(`[%q,%d,""]`, name, generation))
	}
	a.mutex.Unlock()
	if len(names) > 0 && !a.post("/agentreports?nodeName="+a.node, "["+strings.Join(reports, ",")+"]") {
		return false
	}
	a.mutex.Lock()
	defer a.mutex.Unlock()
	a.sent = awaited
	for _, name := range names {
		delete(a.pending, name)
	}
	return true
}

// reportStatistics reports new traffic for every policy in each period.
func (a *agent) reportStatistics() {
	const path = "/apis/controlplane.antrea.io/v1beta2/nodestatssummaries"
	const summary = `{"apiVersion":"controlplane.antrea.io/v1beta2","kind":"NodeStatsSummary",` +
		`"metadata":{"name":%q,"annotations":{"antrea-py/totals":"1"}},"networkPolicies":[%s]}`
	const entry = `{"networkPolicy":{"uid":%q},"ruleTrafficStats":` +
		`[{"name":"ingress[0]","trafficStats":{"packets":%[2]d,"bytes":%[2]d00,"sessions":%[2]d}}]}`
	greeted := int64(-1) // the first summary for a replica is empty
	for delay := a.Statistics * rand.Float64(); a.sleep(delay); delay = a.Statistics {
		replica := a.replica.Load()
		if !a.synced.Load() || a.postponement() > 0 {
			continue
		}
		if replica != greeted && !a.post(path, fmt.Sprintf(summary, a.node, "")) {
			continue
		}
		greeted = replica
		var entries []string
		a.mutex.Lock()
		for name := range a.policies {
			entries = append(entries, fmt.Sprintf(entry, name, time.Now().Unix()))
		}
		a.mutex.Unlock()
		a.post(path, fmt.Sprintf(summary, a.node, strings.Join(entries, ",")))
	}
}
