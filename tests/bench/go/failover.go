package main

import (
	"context"
	"fmt"
	"log"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const (
	readers   = 10
	calmTime  = 500 * time.Millisecond
	callLimit = 10 * time.Second
	// etcd holds the calls that it has lost for 7 s. So further puts begin at this interval, and show when it works again.
	probeInterval = 10 * time.Millisecond
)

type outage struct {
	sync.Mutex
	calls sync.WaitGroup
	// When puts were acknowledged, and the term of the last one.
	written                []time.Time
	term                   uint64
	slowest                time.Duration
	failed, failedAtVictim int
}

func quietClient(endpoints ...string) *clientv3.Client {
	return must(clientv3.New(clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop()}))
}

// Sends the signal to the first member under load. At a planned stop, all calls use all members. Otherwise each writer has
// its own member, so that failures at the victim can be told from the others.
func loseMember() {
	urls := strings.Split(*endpoints, ",")
	isPlanned := syscall.Signal(*signal) == syscall.SIGTERM
	shared := quietClient(urls...)
	clients := []*clientv3.Client{shared}
	if !isPlanned {
		clients = nil
		for _, url := range urls {
			clients = append(clients, quietClient(url))
		}
	}
	if syscall.Signal(*signal) == syscall.SIGSTOP {
		// Without keepalive pings, a client never leaves a frozen member.
		shared = quietClient(urls[1:]...)
	}
	background := context.Background()
	lease := must(shared.Grant(background, 10))
	renewals := must(shared.KeepAlive(background, lease.ID))
	events := shared.Watch(clientv3.WithRequireLeader(background), "probe")
	waitForStart()

	var seen outage
	running, stop := context.WithCancel(background)
	for number := range *count + readers {
		isAtVictim := !isPlanned && number%len(clients) == 0
		seen.calls.Go(func() {
			for running.Err() == nil {
				seen.call(running, clients[number%len(clients)], fmt.Sprint("key", number%*count), number < *count, isAtVictim)
			}
		})
	}
	probeUntil := func(isDone func() bool) {
		for began := time.Now(); !isDone(); time.Sleep(probeInterval) {
			if time.Since(began) > 3*callLimit {
				log.Fatal("the cluster does not recover")
			}
			seen.calls.Go(func() { seen.call(running, clients[len(clients)-1], "probe", true, false) })
		}
	}
	probeFor := func(span time.Duration) {
		end := time.Now().Add(span)
		probeUntil(func() bool { return time.Now().After(end) })
	}
	probeFor(calmTime)
	term := seen.lastTerm()
	signalled := time.Now()
	check(syscall.Kill(*victim, syscall.Signal(*signal)))
	probeUntil(func() bool { return isPlanned || seen.lastTerm() > term })
	probeFor(calmTime)
	stop()
	seen.calls.Wait()

	last := must(shared.Put(background, "probe", "last", clientv3.WithLease(lease.ID)))
	if !hasEvent(events, last.Header.Revision) || hasEnded(renewals) {
		log.Print("the watch or the lease has ended")
		seen.failed++
	}
	fmt.Println("pause", seen.pauseAfter(signalled).Seconds(), "slowest", seen.slowest.Seconds(), "failed", seen.failed, "victim", seen.failedAtVictim)
}

func (seen *outage) call(running context.Context, client *clientv3.Client, key string, isPut, isAtVictim bool) {
	if !isAtVictim {
		running = context.Background()
	}
	limited, cancel := context.WithTimeout(running, callLimit)
	defer cancel()
	operation := clientv3.OpGet(key)
	if isPut {
		operation = clientv3.OpPut(key, "value")
	}
	began := time.Now()
	response, err := client.Do(limited, operation)
	seen.Lock()
	defer seen.Unlock()
	switch {
	case err == nil && isPut:
		seen.written = append(seen.written, time.Now())
		seen.term = max(seen.term, response.Put().Header.RaftTerm)
	case err != nil && isAtVictim:
		seen.failedAtVictim++
	case err != nil:
		if seen.failed == 0 {
			log.Print("first failure: ", err)
		}
		seen.failed++
	}
	if !isAtVictim {
		seen.slowest = max(seen.slowest, time.Since(began))
	}
}

func (seen *outage) lastTerm() uint64 {
	seen.Lock()
	defer seen.Unlock()
	return seen.term
}

// The longest time without an acknowledged put.
func (seen *outage) pauseAfter(previous time.Time) (longest time.Duration) {
	for _, at := range seen.written[max(0, slices.IndexFunc(seen.written, previous.Before)):] {
		longest = max(longest, at.Sub(previous))
		previous = at
	}
	return longest
}

func hasEvent(responses clientv3.WatchChan, revision int64) bool {
	for response := range responses {
		if slices.ContainsFunc(response.Events, func(event *clientv3.Event) bool { return event.Kv.ModRevision == revision }) {
			return true
		}
	}
	return false
}

func hasEnded(renewals <-chan *clientv3.LeaseKeepAliveResponse) bool {
	for {
		select {
		case _, isOpen := <-renewals:
			if !isOpen {
				return true
			}
		default:
			return false
		}
	}
}
