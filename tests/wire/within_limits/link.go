package main

import (
	"context"
	"net"
	"sync"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

// A stall begins after the handshake, within the first long response.
const bytesBeforeStall = 50_000

// The network from the member to one client.
type link struct {
	bytesPerSecond, stallSeconds int
}

// A slow link needs some seconds for these bytes.
func (w *work) link(bytes int) link {
	return draw(w, link{}, link{bytesPerSecond: max(bytes/6, 50_000)}, link{stallSeconds: 5}, link{stallSeconds: 13})
}

type connection struct {
	net.Conn
	link
	received int
	stalled  *sync.Once
}

func (c *connection) Read(buffer []byte) (int, error) {
	count, err := c.Conn.Read(buffer)
	if c.received += count; c.received > bytesBeforeStall {
		c.stalled.Do(func() { time.Sleep(time.Duration(c.stallSeconds) * time.Second) })
	}
	if c.bytesPerSecond > 0 {
		time.Sleep(time.Duration(count) * time.Second / time.Duration(c.bytesPerSecond))
	}
	return count, err
}

func (l link) connect() *clientv3.Client {
	var stalled sync.Once
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		socket, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		return &connection{Conn: socket, link: l, stalled: &stalled}, err
	}
	files := transport.TLSInfo{TrustedCAFile: *caFile, CertFile: *certFile, KeyFile: *keyFile}
	return must(clientv3.New(clientv3.Config{
		Endpoints:   []string{*endpoint},
		TLS:         must(files.ClientConfig()),
		Logger:      zap.NewNop(),
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(dial)},
	}))
}

// The clients close at the end of the step.
func (l link) clients(ctx context.Context, count int) []*clientv3.Client {
	clients := make([]*clientv3.Client, count)
	for number := range clients {
		clients[number] = l.connect()
		context.AfterFunc(ctx, func() { clients[number].Close() })
	}
	return clients
}
