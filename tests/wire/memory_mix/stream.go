package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// The events that one watcher has received.
type stream struct {
	topic  *topic
	from   int64
	prevKV bool
	// The watcher ends with the event of this key, which is written after all other keys of the round.
	endKey   string
	hasEnded bool
	// The last revision, and the number of events of each revision.
	last     int64
	received map[int64]int
}

func newStream(t *topic, from int64, prevKV bool, endKey string) *stream {
	return &stream{topic: t, from: from, prevKV: prevKV, endKey: endKey, last: from - 1, received: map[int64]int{}}
}

func (s *stream) add(key []byte, revision, version int64, hasPrevious bool) error {
	if revision < max(s.last, s.from) {
		return wrongResponse("an event is out of order")
	}
	// Version 1 creates the key. A delete has version 0.
	if hasPrevious != (s.prevKV && version != 1) {
		return wrongResponse("an event lacks its previous value, or has one that it should not have")
	}
	s.last = revision
	s.received[revision]++
	s.hasEnded = s.hasEnded || string(key) == s.endKey
	return nil
}

// Compares the events with the writes. A write that has failed may have events too.
func (s *stream) checkComplete() error {
	for revision, events := range s.topic.writes() {
		if s.from <= revision && revision <= s.last && s.received[revision] != events {
			return wrongResponse(fmt.Sprintf("a revision has arrived with %d events, not %d", s.received[revision], events))
		}
	}
	return nil
}

func (s *stream) receiveGRPC(ctx context.Context, client *clientv3.Client) error {
	options := []clientv3.OpOption{clientv3.WithPrefix(), clientv3.WithRev(s.from)}
	if s.prevKV {
		options = append(options, clientv3.WithPrevKV())
	}
	for response := range client.Watch(ctx, s.topic.prefix, options...) {
		if err := response.Err(); err != nil {
			return err
		}
		for _, event := range response.Events {
			if err := s.add(event.Kv.Key, event.Kv.ModRevision, event.Kv.Version, event.PrevKv != nil); err != nil {
				return err
			}
		}
		if s.hasEnded {
			return nil
		}
	}
	return errors.New("the watch has ended without a reason")
}

type jsonWatchResponse struct {
	Error  json.RawMessage
	Result struct {
		Canceled        bool
		CancelReason    string `json:"cancel_reason"`
		CompactRevision int64  `json:"compact_revision,string"`
		Events          []struct {
			Kv     jsonRecord
			PrevKv *jsonRecord `json:"prev_kv"`
		}
	}
}

// Continues after the last revision that has arrived.
func (s *stream) receiveJSON(ctx context.Context, client gateway) error {
	prefix, end := []byte(s.topic.prefix), []byte(clientv3.GetPrefixRangeEnd(s.topic.prefix))
	request := object{"key": prefix, "range_end": end, "start_revision": s.last + 1, "prev_kv": s.prevKV}
	body, err := client.open(ctx, "watch", object{"create_request": request})
	if err != nil {
		return err
	}
	defer body.Close()
	for decoder := json.NewDecoder(body); !s.hasEnded; {
		var response jsonWatchResponse
		if err := decoder.Decode(&response); err != nil {
			return err
		}
		if response.Error != nil {
			return errors.New(string(response.Error))
		}
		if result := response.Result; result.Canceled {
			return wrongResponse(fmt.Sprintf("cancelled with the reason %q and compact_revision %d", result.CancelReason, result.CompactRevision))
		}
		for _, event := range response.Result.Events {
			if err := s.add(event.Kv.Key, event.Kv.ModRevision, event.Kv.Version, event.PrevKv != nil); err != nil {
				return err
			}
		}
	}
	return nil
}
