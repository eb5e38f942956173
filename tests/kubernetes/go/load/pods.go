package main

// Pods that start and end on the simulated agents' Nodes. Each change is a write of its own to etcd, so that it
// has its own resourceVersion.

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// Churn describes the new Pods. Durations are in seconds.
type Churn struct {
	Etcd       string // URL
	Rate       float64
	Lifetime   float64
	Timeout    float64 // of the wait for a decision
	Namespaces []string
	Labels     []map[string]string // a Pod has one of these sets
}

type churn struct {
	Churn
	stop     context.CancelFunc
	pods     sync.WaitGroup
	counting atomic.Bool

	mutex                  sync.Mutex
	waits                  []float64 // of the decided Pods
	started, held, refused int
	err                    error
}

var (
	churning   *churn
	podSerials atomic.Int64
	etcdClient = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 256}, Timeout: time.Minute}
)

// startPods starts Pods at a steady rate on random Nodes, until stopPods.
func startPods(command Command) (Answer, error) {
	ctx, stop := context.WithCancel(running.ctx)
	c, agents := &churn{Churn: command.Churn, stop: stop}, running.agents
	churning = c
	c.pods.Add(1)
	go func() {
		defer c.pods.Done()
		for due := time.Now(); ctx.Err() == nil; due = due.Add(duration(1 / c.Rate)) {
			time.Sleep(time.Until(due))
			c.launch(ctx, pick(agents))
		}
	}()
	return Answer{}, nil
}

// countPods includes one Pod that starts now, and all later ones, in the result of stopPods.
func countPods(Command) (Answer, error) {
	churning.counting.Store(true)
	churning.launch(running.ctx, pick(running.agents))
	return Answer{}, nil
}

// stopPods waits until all Pods have started and are deleted, and returns how they started.
func stopPods(Command) (Answer, error) {
	c := churning
	c.stop()
	c.pods.Wait()
	return Answer{"pods": c.started, "waits": c.waits, "held": c.held, "refused": c.refused}, c.err
}

func pick[T any](values []T) T { return values[rand.IntN(len(values))] }

func (c *churn) launch(ctx context.Context, a *agent) {
	counts := c.counting.Load()
	c.pods.Add(1)
	go func() {
		defer c.pods.Done()
		if err := c.runPod(ctx, a, counts); err != nil {
			c.mutex.Lock()
			defer c.mutex.Unlock()
			c.err = err
		}
	}()
}

// runPod announces and claims an address, reports it as kubelet does, and deletes the Pod after its lifetime.
func (c *churn) runPod(ctx context.Context, a *agent, counts bool) error {
	serial := podSerials.Add(1)
	name, namespace := fmt.Sprintf("new-%d", serial), pick(c.Namespaces)
	ip, isFresh := a.channel.allocate()
	if ip == "" {
		return errors.New(a.node + " has no free address: use more Nodes, or fewer Pods a second")
	}
	defer a.channel.release(name, ip)
	announcement := Answer{
		"type": "antrea.io/AddressesAnnounced", "status": "True", "message": fmt.Sprintf(`{"ips":[%q]}`, ip),
	}
	status := Answer{"phase": "Pending", "conditions": []Answer{announcement}}
	pod := Answer{
		"apiVersion": "v1", "kind": "Pod", "status": status,
		"metadata": Answer{
			"name": name, "namespace": namespace, "labels": pick(c.Labels),
			"uid": fmt.Sprintf("ffffffff-0000-4000-8000-%012d", serial),
		},
		"spec": Answer{"nodeName": a.node, "containers": []Answer{{"name": "main", "image": "main"}}},
	}
	key, began := []byte("/registry/pods/"+namespace+"/"+name), time.Now()
	version, err := c.write("put", Answer{"key": key, "value": encode(pod)})
	if err != nil {
		return err
	}
	var decision *reply
	if a.Acknowledge {
		entry := &claim{
			Container: name, Namespace: namespace, Name: name, IPs: []string{ip}, Version: version, Fresh: isFresh,
		}
		decision = a.channel.admit(entry, duration(c.Timeout))
	}
	if counts {
		c.record(decision, time.Since(began))
	}
	status["phase"], status["podIP"], status["podIPs"] = "Running", ip, []Answer{{"ip": ip}}
	if _, err := c.write("put", Answer{"key": key, "value": encode(pod)}); err != nil {
		return err
	}
	select {
	case <-time.After(duration(c.Lifetime)):
	case <-ctx.Done():
	}
	_, err = c.write("deleterange", Answer{"key": key})
	return err
}

func (c *churn) record(decision *reply, wait time.Duration) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.started++
	if decision == nil {
		return
	}
	c.waits = append(c.waits, wait.Seconds())
	if decision.Refusal != "" {
		c.refused++
	} else if len(decision.Holds) > 0 {
		c.held++
	}
}

// write calls etcd's KV service, and returns the revision after it.
func (c *churn) write(method string, request Answer) (int64, error) {
	response, err := etcdClient.Post(c.Etcd+"/v3/kv/"+method, "application/json", bytes.NewReader(encode(request)))
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		return 0, errors.Join(err, fmt.Errorf("etcd responded with %s: %s", response.Status, body))
	}
	var result struct {
		Header struct {
			Revision int64 `json:",string"`
		}
	}
	err = json.Unmarshal(body, &result)
	return result.Header.Revision, err
}
