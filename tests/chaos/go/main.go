// An application of etcd's Go client, with all endpoints and the default retries. The module tests/peers/etcd pins its libraries.
//
// It reads one call from each line of its input, and prints the outcome that the client returns. Both have the JSON of tests/model.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"io"
	"log"
	"os"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
)

var (
	endpoints = flag.String("endpoints", "", "the members, separated by commas")
	deadline  = flag.Duration("deadline", 0, "the time limit of each call; 0 means none")
)

type object = map[string]any

func main() {
	flag.Parse()
	client, err := clientv3.New(clientv3.Config{Endpoints: strings.Split(*endpoints, ","), Logger: zap.NewNop()})
	check(err)
	locks := locker{client: client}
	input, output := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for {
		var next request
		err := input.Decode(&next)
		if errors.Is(err, io.EOF) {
			return
		}
		check(err)
		ctx, cancel := limited()
		check(output.Encode(call(ctx, client, &locks, next)))
		cancel()
	}
}

func limited() (context.Context, context.CancelFunc) {
	if *deadline == 0 {
		return context.WithCancel(context.Background())
	}
	return context.WithTimeout(context.Background(), *deadline)
}

func call(ctx context.Context, client *clientv3.Client, locks *locker, next request) object {
	switch {
	case next.Lock != nil:
		return ended(locks.lock(ctx, *next.Lock))
	case next.Unlock != nil:
		return ended(locks.unlock(ctx, *next.Unlock))
	// The client repeats a grant or a revoke when its connection breaks, so no error of these proves anything.
	case next.LeaseGrant != nil:
		// This is the call of client.Grant, which cannot choose the id.
		grant := &pb.LeaseGrantRequest{ID: next.LeaseGrant.ID, TTL: next.LeaseGrant.TTL}
		granted, err := clientv3.RetryLeaseClient(client).LeaseGrant(ctx, grant, grpc.WaitForReady(true))
		if err != nil {
			return unknown(err)
		}
		return succeeded(granted.Header, object{"lease_grant": object{"id": granted.ID, "ttl": granted.TTL}})
	case next.LeaseRevoke != nil:
		revoked, err := client.Revoke(ctx, clientv3.LeaseID(next.LeaseRevoke.ID))
		if err != nil {
			return unknown(err)
		}
		return succeeded(revoked.Header, "lease_revoke")
	case next.LeaseKeepAlive != nil:
		renewed, err := client.KeepAliveOnce(ctx, clientv3.LeaseID(next.LeaseKeepAlive.ID))
		if renewed == nil {
			return unknown(err)
		}
		return succeeded(renewed.ResponseHeader, object{"lease_keep_alive": object{"ttl": renewed.TTL}})
	}
	response, err := client.Do(ctx, next.operation())
	if err != nil {
		return failed(err)
	}
	return succeeded(describe(response))
}

func succeeded(header *pb.ResponseHeader, body any) object {
	return object{"ok": object{"revision": header.GetRevision(), "body": body}}
}

// An application takes these errors to mean that nothing has changed.
func failed(err error) object {
	var refusal rpctypes.EtcdError
	if errors.As(err, &refusal) {
		switch refusal.Code() {
		case codes.InvalidArgument, codes.NotFound, codes.OutOfRange, codes.FailedPrecondition, codes.ResourceExhausted:
			return object{"failed": object{"code": refusal.Code().String(), "message": err.Error()}}
		}
	}
	return unknown(err)
}

func unknown(err error) object {
	return object{"unknown": object{"message": err.Error()}}
}

// The JSON of a Result in Rust.
func ended(err error) object {
	if err != nil {
		return object{"Err": err.Error()}
	}
	return object{"Ok": nil}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
