package main

import (
	"context"
	"fmt"
	"math/rand"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// The writers of a round spread their calls over this time. A round takes longer if the members cannot keep up.
const roundTime = 9 * time.Second

// Loads that run at the same time, and whose clients all connect to one member.
type round struct {
	number int
	// Only the main goroutine draws, so that a seed always selects the same loads.
	random *rand.Rand
	stores []*store
	// The loads begin when all watchers have connected, because hundreds of TLS handshakes are slow under load.
	connecting sync.WaitGroup
	hasBegun   chan struct{}
	began      time.Time
	// The indices of the members, with the leader first.
	members []int
	member  int
	// The topics that this round writes and watches.
	events, secrets, blobs *topic

	descriptions []string
	// The loads end in this order.
	fastCalls                 sync.WaitGroup
	fastWatchers, slowReaders stage
	// Closed when all fast loads have ended. A slow reader that stalls a fast one therefore makes it fail.
	released chan struct{}
}

// Loads that the round waits for together.
type stage struct {
	group  sync.WaitGroup
	ctx    context.Context
	cancel context.CancelFunc
}

// Waits for the loads, and cancels the watchers that have not ended in time.
func (s *stage) finish() {
	defer s.cancel()
	defer time.AfterFunc(callLimit, s.cancel).Stop()
	s.group.Wait()
}

func newRound(number int, random *rand.Rand, stores []*store) *round {
	r := &round{number: number, random: random, stores: stores, hasBegun: make(chan struct{}), released: make(chan struct{})}
	for _, s := range []*stage{&r.fastWatchers, &r.slowReaders} {
		s.ctx, s.cancel = context.WithCancel(context.Background())
	}
	r.members = leaderFirst(stores[0])
	role := draw(r, 0, 0, 1, 2)
	r.member = r.members[role]
	r.describe("clients at member %d (%s)", r.member, []string{"leader", "follower", "follower"}[role])
	r.events, r.secrets, r.blobs = draw(r, stores...).events, draw(r, stores...).secrets, draw(r, stores...).blobs
	for _, s := range stores {
		header := once(r.link(s), func(ctx context.Context, client *clientv3.Client) (*clientv3.GetResponse, error) {
			return client.Get(ctx, "none")
		}).Header
		s.previousRound, s.thisRound = s.thisRound, header.Revision
	}
	return r
}

func (r *round) run(fault func(*round)) {
	fault(r)
	r.drawWriters()
	r.drawReaders()
	r.drawWatchers()
	fmt.Printf("round %d: %s\n", r.number, strings.Join(r.descriptions, "; "))
	r.connecting.Wait()
	r.began = time.Now()
	close(r.hasBegun)
	r.fastCalls.Wait()
	callsEnded := r.age()
	for _, t := range []*topic{r.events, r.secrets, r.blobs} {
		once(r.link(t.store), func(ctx context.Context, client *clientv3.Client) (*clientv3.PutResponse, error) {
			return client.Put(ctx, t.endKey(r.number), "")
		})
	}
	r.fastWatchers.finish()
	watchersEnded := r.age()
	close(r.released)
	r.slowReaders.finish()
	fmt.Printf("round %d has ended: fast calls after %v, fast watchers after %v, slow readers after %v\n", r.number, callsEnded, watchersEnded, r.age())
}

func (r *round) age() time.Duration {
	return time.Since(r.began).Round(time.Second)
}

func draw[T any](r *round, choices ...T) T {
	return choices[r.random.Intn(len(choices))]
}

// Draws the time at which a load begins.
func (r *round) drawDelay() time.Duration {
	return draw(r, 0, roundTime/3, roundTime*2/3)
}

func (r *round) describe(format string, arguments ...any) {
	r.descriptions = append(r.descriptions, fmt.Sprintf(format, arguments...))
}

func (r *round) link(s *store) link {
	return link{store: s, endpoint: endpoints[r.member], released: r.released}
}

func (r *round) drawSlowLink(s *store) link {
	l := r.link(s)
	l.bytesPerSecond = draw(r, 100_000, 1_000_000)
	return l
}

// Waits until the round has run for this time.
func (r *round) waitUntil(offset time.Duration) {
	<-r.hasBegun
	time.Sleep(time.Until(r.began.Add(offset)))
}

// Takes this number of steps, spread over the time of the round.
func (r *round) pace(steps int, step func(number int)) {
	for number := range steps {
		r.waitUntil(roundTime * time.Duration(number) / time.Duration(steps))
		step(number)
	}
}

// Runs the workers at the same time, and waits for them.
func together(workers int, work func(worker int)) {
	var group sync.WaitGroup
	for worker := range workers {
		group.Go(func() { work(worker) })
	}
	group.Wait()
}

// Makes one fast call on its own connection, when the round has run for this time.
func (r *round) callAt(delay time.Duration, name string, s *store, send func(context.Context, *clientv3.Client) error) {
	r.fastCalls.Go(func() {
		r.waitUntil(delay)
		client := r.link(s).connect()
		defer client.Close()
		call(name, callLimit, func(ctx context.Context) error { return send(ctx, client) })
	})
}
