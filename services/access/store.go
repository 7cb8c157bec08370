package access

import (
	"context"
	"sync/atomic"
	"time"

	"nekoq/services/access/accesstable"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// store reads and writes the replicated users, roles and credentials. Its zero value has no replica yet.
type store struct {
	attached       atomic.Pointer[replica.Replica] // nil before attach; no client is served until then
	clusterVersion atomic.Uint32                   // see hasVersion
}

func (st *store) attach(r replica.Replica) { st.attached.Store(&r) }

// replica must not be called before attach.
func (st *store) replica() replica.Replica { return *st.attached.Load() }

// hasLeader reports whether this node knows a leader.
func (st *store) hasLeader() bool {
	r := st.attached.Load()
	if r == nil {
		return false
	}
	leader, _ := (*r).Leader()
	return leader != ""
}

// directory returns this node's possibly stale copy of users, roles and tokens, or nil before Attach.
func (st *store) directory() *accesstable.Directory {
	r := st.attached.Load()
	if r == nil {
		return nil
	}
	return (*r).Current(accesstable.IndexName).(*accesstable.Directory)
}

// linearizableDirectory returns a directory that includes every change completed before the call.
func (st *store) linearizableDirectory(ctx context.Context) (*accesstable.Directory, error) {
	r := st.attached.Load()
	if r == nil {
		return nil, errs.New(errs.Unavailable, "the node is starting")
	}
	return replica.Read(ctx, *r, replica.Linearizable, func(v *state.View) *accesstable.Directory {
		return v.Frozen(accesstable.IndexName).(*accesstable.Directory)
	})
}

// electionWait is how long a login waits for a leader. Clients consider a server dead if its handshake
// takes more than 2 s.
const electionWait = time.Second

// directoryForLogin is linearizableDirectory, but gives up after electionWait if this node knows no leader.
func (st *store) directoryForLogin(ctx context.Context) (*accesstable.Directory, error) {
	if !st.hasLeader() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, electionWait)
		defer cancel()
	}
	return st.linearizableDirectory(ctx)
}

// hasVersion reports whether the cluster has reached a version. A positive result is cached.
func (st *store) hasVersion(ctx context.Context, c replica.Consistency, version uint32) (bool, error) {
	if st.clusterVersion.Load() >= version {
		return true, nil
	}
	current, err := replica.Read(ctx, st.replica(), c, (*state.View).ClusterVersion)
	if err != nil {
		return false, err
	}

	st.clusterVersion.Store(current)
	return current >= version, nil
}

// submitWithOutcome submits an etcd-compatible command and converts its Outcome to an error.
func (st *store) submitWithOutcome(ctx context.Context, kind command.Kind, payload record.Fields) error {
	res, err := replica.Submit(ctx, st.replica(), kind, record.Encode(payload))
	if err != nil {
		return err
	}
	out, _, err := accesstable.DecodeResult(res.Data)
	if err != nil {
		return err
	}
	return out.Err()
}
