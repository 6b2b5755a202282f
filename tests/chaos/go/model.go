package main

import (
	"log"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// Exactly one field is set.
type request struct {
	Range          *keys
	Put            *keys
	DeleteRange    *keys `json:"delete_range"`
	Txn            *transaction
	LeaseGrant     *lease `json:"lease_grant"`
	LeaseRevoke    *lease `json:"lease_revoke"`
	LeaseKeepAlive *lease `json:"lease_keep_alive"`
	Lock, Unlock   *contender
}

type keys struct {
	Key, Value             string
	RangeEnd               string `json:"range_end"`
	Revision, Limit, Lease int64
	Serializable           bool
	PrevKV                 bool `json:"prev_kv"`
}

type lease struct{ ID, TTL int64 }

type transaction struct {
	Compare          []comparison
	Success, Failure []request
}

type comparison struct {
	Key, Relation string
	Target        struct {
		Version, Create, Mod *int64
		Value                *string
	}
}

var relations = map[string]string{"equal": "=", "greater": ">", "less": "<", "not_equal": "!="}

func (next request) operation() clientv3.Op {
	switch {
	case next.Range != nil:
		return clientv3.OpGet(next.Range.Key, next.Range.options()...)
	case next.Put != nil:
		return clientv3.OpPut(next.Put.Key, next.Put.Value, next.Put.options()...)
	case next.DeleteRange != nil:
		return clientv3.OpDelete(next.DeleteRange.Key, next.DeleteRange.options()...)
	case next.Txn == nil:
		log.Fatal("the request is of an unknown kind")
	}
	txn := next.Txn
	return clientv3.OpTxn(each(txn.Compare, comparison.condition), each(txn.Success, request.operation), each(txn.Failure, request.operation))
}

func (k keys) options() []clientv3.OpOption {
	options := []clientv3.OpOption{clientv3.WithRev(k.Revision), clientv3.WithLimit(k.Limit), clientv3.WithLease(clientv3.LeaseID(k.Lease))}
	if k.RangeEnd != "" {
		options = append(options, clientv3.WithRange(k.RangeEnd))
	}
	if k.Serializable {
		options = append(options, clientv3.WithSerializable())
	}
	if k.PrevKV {
		options = append(options, clientv3.WithPrevKV())
	}
	return options
}

func (c comparison) condition() clientv3.Cmp {
	relation := relations[c.Relation]
	switch target := c.Target; {
	case target.Version != nil:
		return clientv3.Compare(clientv3.Version(c.Key), relation, *target.Version)
	case target.Create != nil:
		return clientv3.Compare(clientv3.CreateRevision(c.Key), relation, *target.Create)
	case target.Mod != nil:
		return clientv3.Compare(clientv3.ModRevision(c.Key), relation, *target.Mod)
	default:
		return clientv3.Compare(clientv3.Value(c.Key), relation, *target.Value)
	}
}

func describe(response clientv3.OpResponse) (*pb.ResponseHeader, any) {
	switch {
	case response.Get() != nil:
		return response.Get().Header, rangeBody((*pb.RangeResponse)(response.Get()))
	case response.Put() != nil:
		return response.Put().Header, putBody((*pb.PutResponse)(response.Put()))
	case response.Del() != nil:
		return response.Del().Header, deleteBody((*pb.DeleteRangeResponse)(response.Del()))
	default:
		return response.Txn().Header, txnBody((*pb.TxnResponse)(response.Txn()))
	}
}

func nestedBody(response *pb.ResponseOp) object {
	switch {
	case response.GetResponseRange() != nil:
		return rangeBody(response.GetResponseRange())
	case response.GetResponsePut() != nil:
		return putBody(response.GetResponsePut())
	case response.GetResponseDeleteRange() != nil:
		return deleteBody(response.GetResponseDeleteRange())
	default:
		return txnBody(response.GetResponseTxn())
	}
}

func rangeBody(response *pb.RangeResponse) object {
	return object{"range": object{"kvs": each(response.Kvs, record), "more": response.More, "count": response.Count}}
}

func putBody(response *pb.PutResponse) object {
	return object{"put": object{"prev_kv": record(response.PrevKv)}}
}

func deleteBody(response *pb.DeleteRangeResponse) object {
	return object{"delete_range": object{"deleted": response.Deleted, "prev_kvs": each(response.PrevKvs, record)}}
}

func txnBody(response *pb.TxnResponse) object {
	return object{"txn": object{"succeeded": response.Succeeded, "responses": each(response.Responses, nestedBody)}}
}

func record(kv *mvccpb.KeyValue) object {
	if kv == nil {
		return nil
	}
	return object{
		"key": string(kv.Key), "value": string(kv.Value), "lease": kv.Lease,
		"create_revision": kv.CreateRevision, "mod_revision": kv.ModRevision, "version": kv.Version,
	}
}

func each[From, To any](items []From, convert func(From) To) []To {
	converted := make([]To, len(items))
	for index, item := range items {
		converted[index] = convert(item)
	}
	return converted
}
