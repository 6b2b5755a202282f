package main

import (
	"context"
	"errors"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// Clients that each watch a topic on their own connection.
type watchers struct {
	topic    *topic
	link     link
	clients  int
	overJSON bool
	// The clients end with the fast loads, because they would need too long for all events.
	leaveEarly bool
}

// Together with the other loads, the watchers stay below the 800 connections of the smallest member.
func (r *round) drawWatchers() {
	events, secrets, blobs := r.events.store, r.secrets.store, r.blobs.store
	for _, overJSON := range []bool{false, false, events.servesJSON(), events.servesJSON()} {
		r.watch(watchers{topic: r.events, link: r.link(events), clients: draw(r, 80, 160), overJSON: overJSON})
	}
	r.watch(watchers{topic: r.events, link: r.drawSlowLink(events), clients: 10, overJSON: r.drawJSON(events)})
	r.watch(watchers{topic: r.secrets, link: r.link(secrets), clients: draw(r, 5, 12), overJSON: r.drawJSON(secrets)})
	r.watch(watchers{topic: r.blobs, link: r.link(blobs), clients: draw(r, 1, 2), overJSON: r.drawJSON(blobs)})
	large := draw(r, r.secrets, r.blobs)
	slow := r.drawSlowLink(large.store)
	r.watch(watchers{topic: large, link: slow, clients: draw(r, 10, 40), overJSON: r.drawJSON(large.store), leaveEarly: true})
}

// Watchers that begin late, or in the previous round, first read from the history.
func (r *round) watch(w watchers) {
	s := w.topic.store
	delay, prevKV, resumes := r.drawDelay(), draw(r, false, true), draw(r, false, true)
	name, stage := w.link.name("watch", w.overJSON), &r.fastWatchers
	if w.link.isSlow() {
		stage = &r.slowReaders
	}
	receive := w.receiveGRPC
	if w.overJSON {
		receive = w.receiveJSON
	}
	ctx := stage.ctx
	if w.leaveEarly {
		ctx = r.fastWatchers.ctx
	}
	r.describe("%d × %s of %s%s at %v (prev_kv %t, resumes %t)", w.clients, name, s.name, w.topic.prefix, delay, prevKV, resumes)
	for client := range w.clients {
		from := s.thisRound + 1
		if resumes {
			from -= (s.thisRound - s.previousRound) * int64(client+1) / int64(w.clients)
		}
		stream := newStream(w.topic, from, prevKV, w.topic.endKey(r.number))
		r.connecting.Add(1)
		stage.group.Go(func() {
			err := receive(ctx, stream, func() {
				r.connecting.Done()
				r.waitUntil(delay)
			})
			if ctx.Err() != nil && !stream.hasEnded && !isWrong(err) {
				err = errors.New("the last event has not arrived")
				if w.leaveEarly {
					err = nil
				}
			}
			// A watch must survive every fault, so no failure is excused.
			calls.count(name, errors.Join(err, stream.checkComplete()), false)
		})
	}
}

// Connects, calls `waitForStart`, and watches. etcd's client resumes a broken watch by itself.
func (w watchers) receiveGRPC(ctx context.Context, s *stream, waitForStart func()) error {
	client := w.link.connect()
	defer client.Close()
	call("connect", callLimit, func(ctx context.Context) error {
		_, err := client.Get(ctx, "none", clientv3.WithSerializable())
		return err
	})
	waitForStart()
	return s.receiveGRPC(ctx, client)
}

// The same as JSON. This client resumes a broken watch only after a fault.
func (w watchers) receiveJSON(ctx context.Context, s *stream, waitForStart func()) error {
	client := w.link.gateway()
	defer client.CloseIdleConnections()
	call("connect", callLimit, client.connect)
	waitForStart()
	for {
		overlapsFault := calls.observeFaults()
		err := s.receiveJSON(ctx, client)
		if err == nil || isWrong(err) || ctx.Err() != nil || !overlapsFault() {
			return err
		}
		time.Sleep(backOff)
	}
}
