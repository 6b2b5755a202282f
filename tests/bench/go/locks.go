package main

import (
	"context"
	"fmt"
	"log"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
)

const lockHolders = 100

// Each client logs in as one of the users, holds a lock of 10 s, and writes under it once a second.
func holdLocks() {
	var sessions []*concurrency.Session
	var locks []*concurrency.Mutex
	for number := range lockHolders {
		client := must(clientv3.New(clientv3.Config{
			Endpoints: strings.Split(*endpoints, ","),
			Username:  fmt.Sprint("user", number%*count),
			Password:  "secret",
			Logger:    zap.NewNop(),
		}))
		session := must(concurrency.NewSession(client, concurrency.WithTTL(10)))
		lock := concurrency.NewMutex(session, fmt.Sprint("lock", number))
		check(lock.Lock(context.Background()))
		began := time.Now()
		go func() {
			<-session.Done()
			log.Printf("client %d has lost its session after %v", number, time.Since(began))
		}()
		sessions = append(sessions, session)
		locks = append(locks, lock)
	}
	end := waitForStart().Add(*duration)
	log.Print("the load begins")
	pauses := make([]time.Duration, lockHolders)
	var lost atomic.Int64
	var holders sync.WaitGroup
	for number, session := range sessions {
		holders.Go(func() {
			time.Sleep(time.Duration(number) * time.Second / lockHolders)
			for ; time.Now().Before(end); time.Sleep(time.Second) {
				began := time.Now()
				isHeld := writeUnder(session, locks[number])
				pauses[number] = max(pauses[number], time.Since(began))
				if !isHeld {
					log.Printf("client %d has lost its lock", number)
					lost.Add(1)
					return
				}
			}
		})
	}
	holders.Wait()
	fmt.Println("lost", lost.Load(), "longest", slices.Max(pauses).Seconds())
}

// Repeats the write until it has an answer. Returns false if the client or the cluster has given up the lock.
func writeUnder(session *concurrency.Session, lock *concurrency.Mutex) bool {
	for {
		txn := session.Client().Txn(session.Ctx()).If(lock.IsOwner())
		response, err := txn.Then(clientv3.OpPut("work", "done")).Commit()
		select {
		case <-session.Done():
			return false
		default:
		}
		if err == nil {
			return response.Succeeded
		}
		time.Sleep(200 * time.Millisecond)
	}
}
