package main

import (
	"context"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
)

type contender struct {
	Name  string
	Lease int64
	// Whether it calls the Lock service. Otherwise it uses the mutex of the client library.
	UsesService bool `json:"uses_service"`
}

// Holds at most one lock.
type locker struct {
	client *clientv3.Client
	mutex  *concurrency.Mutex
	key    []byte
}

func (l *locker) service() v3lockpb.LockClient {
	return v3lockpb.NewLockClient(l.client.ActiveConnection())
}

func (l *locker) lock(ctx context.Context, wanted contender) error {
	if wanted.UsesService {
		won, err := l.service().Lock(ctx, &v3lockpb.LockRequest{Name: []byte(wanted.Name), Lease: wanted.Lease}, grpc.WaitForReady(true))
		l.key = won.GetKey()
		return err
	}
	session, err := concurrency.NewSession(l.client, concurrency.WithLease(clientv3.LeaseID(wanted.Lease)))
	if err != nil {
		return err
	}
	// The lease outlasts the run, and needs no renewal.
	session.Orphan()
	l.mutex = concurrency.NewMutex(session, wanted.Name)
	return l.mutex.Lock(ctx)
}

func (l *locker) unlock(ctx context.Context, held contender) error {
	if !held.UsesService {
		return l.mutex.Unlock(ctx)
	}
	_, err := l.service().Unlock(ctx, &v3lockpb.UnlockRequest{Key: l.key}, grpc.WaitForReady(true))
	return err
}
