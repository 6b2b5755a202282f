package main

import (
	"context"
	"net"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

// The network between one client and one member.
type link struct {
	store    *store
	endpoint string
	// The rate at which the client receives, until `released` is closed. Zero is no limit.
	bytesPerSecond int
	released       <-chan struct{}
}

func (l link) isSlow() bool {
	return l.bytesPerSecond > 0
}

// Slow calls stay slow until all fast calls have ended, so they must be able to outlast those.
func (l link) callLimit() time.Duration {
	if l.isSlow() {
		return 4 * callLimit
	}
	return callLimit
}

// The name under which a call over this link is counted.
func (l link) name(call string, overJSON bool) string {
	if overJSON {
		call = "JSON " + call
	}
	if l.isSlow() {
		call = "slow " + call
	}
	return call
}

func (l link) connect() *clientv3.Client {
	return l.connectWith(l.dial)
}

func (l link) connectWith(dial func(context.Context, string) (net.Conn, error)) *clientv3.Client {
	return must(clientv3.New(clientv3.Config{
		Endpoints:   []string{l.endpoint},
		TLS:         l.store.tls.Clone(),
		Logger:      zap.NewNop(),
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(dial)},
	}))
}

func (l link) dial(ctx context.Context, address string) (net.Conn, error) {
	socket, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil || !l.isSlow() {
		return socket, err
	}
	return throttled{socket, l}, nil
}

type throttled struct {
	net.Conn
	link link
}

func (t throttled) Read(buffer []byte) (int, error) {
	count, err := t.Conn.Read(buffer)
	select {
	case <-time.After(time.Duration(count) * time.Second / time.Duration(t.link.bytesPerSecond)):
	case <-t.link.released:
	}
	return count, err
}
