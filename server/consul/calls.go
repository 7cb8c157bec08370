package consul

import (
	"context"
	"slices"
	"time"

	"nekoq/naming/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	keys "nekoq/warehouse/api"
)

type (
	call[Q, A any]   func(ctx context.Context, q *Q) (*A, error)
	stream[Q, M any] func(ctx context.Context, q *Q) (operation.Source[M], error)
)

// calls are the operations that the door uses, behind the gate.
type calls struct {
	register   call[api.RegisterRequest, api.Registered]
	deregister call[api.DeregisterRequest, api.Deregistered]
	report     call[api.ReportRequest, operation.Empty]
	query      call[api.QueryRequest, api.Instances]
	list       call[api.ListRequest, api.ServiceList]
	watch      stream[api.WatchRequest, api.Instances]
	watchList  stream[api.WatchListRequest, api.ServiceList]

	txn       call[keys.Txn, keys.TxnResult]
	readRange call[keys.RangeRequest, keys.RangeResult]
	past      call[keys.HistoryRequest, keys.HistoryResult]
	watchKeys stream[keys.WatchRequest, keys.WatchBatch]
	grant     call[keys.GrantRequest, keys.Lease]
	keep      call[keys.LeaseRequest, keys.Lease]
	revoke    call[keys.LeaseRequest, keys.Changed]
}

// newCalls finds them among the running ones. limit is how long each may take, as long as it
// doesn't wait for a change.
func newCalls(g *operation.Gate, list []*operation.Operation, limit time.Duration) calls {
	return calls{
		register: typed(g, &api.Register, list, limit), deregister: typed(g, &api.Deregister, list, limit), report: typed(g, &api.Report, list, limit),
		query: typed(g, &api.Query, list, limit), list: typed(g, &api.List, list, limit),
		watch: typedStream(g, &api.Watch, list), watchList: typedStream(g, &api.WatchList, list),
		txn: typed(g, &keys.Transact, list, limit), past: typed(g, &keys.GetHistory, list, limit), watchKeys: typedStream(g, &keys.Watch, list),
		readRange: typed(g, &keys.Range, list, limit),
		grant:     typed(g, &keys.GrantLease, list, limit), keep: typed(g, &keys.KeepLease, list, limit), revoke: typed(g, &keys.RevokeLease, list, limit),
	}
}

// typed gives an operation as its declaration types it. One that is not among the running ones
// answers why.
func typed[Q, A any](g *operation.Gate, c *operation.Call[Q, A], list []*operation.Operation, limit time.Duration) call[Q, A] {
	if o := find(c.Name, list); o != nil {
		do := operation.Typed(g, c, o)
		return func(ctx context.Context, q *Q) (*A, error) {
			ctx, cancel := context.WithTimeout(ctx, limit)
			defer cancel()
			return do(ctx, q)
		}
	}
	return func(context.Context, *Q) (*A, error) { return nil, switchedOff(c.Name) }
}

func typedStream[Q, M any](g *operation.Gate, c *operation.Stream[Q, M], list []*operation.Operation) stream[Q, M] {
	if o := find(c.Name, list); o != nil {
		return operation.TypedStream(g, c, o)
	}
	return func(context.Context, *Q) (operation.Source[M], error) { return nil, switchedOff(c.Name) }
}

func find(name string, list []*operation.Operation) *operation.Operation {
	if i := slices.IndexFunc(list, func(o *operation.Operation) bool { return o.Name == name }); i >= 0 {
		return list[i]
	}
	return nil
}

func switchedOff(name string) error {
	return errs.New(errs.Unimplemented, "operation %s is not available on this node: its service is disabled", name)
}
