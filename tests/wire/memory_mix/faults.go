package main

import (
	"context"
	"errors"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	impatientWriters = 40
	impatientBytes   = 500_000
	impatientLimit   = time.Second
)

// Returns the indices of the members, with the leader first.
func leaderFirst(s *store) []int {
	return once(link{store: s, endpoint: endpoints[0]}, func(ctx context.Context, client *clientv3.Client) ([]int, error) {
		for at, endpoint := range endpoints {
			status, err := client.Status(ctx, endpoint)
			if err != nil {
				return nil, err
			}
			if status.Leader == status.Header.MemberId {
				return []int{at, (at + 1) % 3, (at + 2) % 3}, nil
			}
		}
		return nil, errors.New("no member is the leader")
	})
}

// A follower misses most writes of the round, and catches up under load. The other members must serve all calls.
func (r *round) stopFollower() {
	follower, from := draw(r, r.members[1:]...), draw(r, 0, roundTime/3)
	r.describe("member %d stops at %v", follower, from)
	outage := func() {
		ask("stop", follower)
		r.waitUntil(roundTime * 3 / 4)
		ask("start")
	}
	r.fastCalls.Go(func() {
		r.waitUntil(from)
		if follower == r.member {
			calls.excuse(outage)
		} else {
			outage()
		}
	})
}

// Both followers stop. Meanwhile, clients of the leader give up their writes after a short time and repeat them.
func (r *round) loseQuorum() {
	from, duration := draw(r, roundTime/3, roundTime*2/3), draw(r, 3*time.Second, 12*time.Second)
	l := link{store: draw(r, r.stores...), endpoint: endpoints[r.members[0]]}
	r.describe("no quorum at %v for %v, with retries in %s", from, duration, l.store.name)
	r.fastCalls.Go(func() {
		r.waitUntil(from)
		calls.excuse(func() {
			ask("stop", r.members[1])
			ask("stop", r.members[2])
			retryWrites(l, int(duration/impatientLimit))
			ask("start")
		})
	})
}

func retryWrites(l link, attempts int) {
	client := l.connect()
	defer client.Close()
	unwatched := l.store.topic("/retries/")
	together(impatientWriters, func(writer int) {
		for range attempts {
			call("impatient put", impatientLimit, func(ctx context.Context) error {
				_, err := client.Put(ctx, unwatched.key(writer), value(writer, impatientBytes))
				// An early refusal must not shorten the outage.
				<-ctx.Done()
				return err
			})
		}
	})
}
