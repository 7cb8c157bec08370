package access

import (
	"sync/atomic"
	"time"

	"nekoq/services/clock"
	"nekoq/services/errs"
)

// policyAge tracks for how long this node may have missed changes of users and roles.
type policyAge struct {
	store             *store
	clock             clock.Clock
	limit             time.Duration // auth.max_policy_age; 0 for none
	isBehind          func() bool   // see UseLag
	lastLeaderContact atomic.Int64  // Unix nanoseconds
}

func (a *policyAge) reset() { a.lastLeaderContact.Store(a.clock.Now().UnixNano()) }

// recordLeaderContact resets the age if this node keeps up with a leader, and so receives
// changes of users and roles.
func (a *policyAge) recordLeaderContact() (recorded bool) {
	if !a.store.hasLeader() || a.isBehind() {
		return false
	}
	a.reset()
	return true
}

// check rejects requests to the services of servesWithoutLeader once this node has had no leader for
// auth.max_policy_age. Otherwise a revoked permission would stay usable here indefinitely. Other services
// need no check: their data comes from the Raft log, and so is no newer than the rules.
func (a *policyAge) check(service string) error {
	if a.limit == 0 || !servesWithoutLeader(service) {
		return nil
	}
	age := time.Duration(a.clock.Now().UnixNano() - a.lastLeaderContact.Load()).Abs()
	if age <= a.limit || a.recordLeaderContact() { // the clock may have stepped since the last record
		return nil
	}
	return errs.New(errs.NoLeader,
		"this node has had no contact with a leader for %s, so its permissions may be out of date (auth.max_policy_age = %s); try another node",
		age.Round(time.Second), a.limit)
}

// servesWithoutLeader reports whether a service responds from the node's memory even while the node is
// cut off from the cluster.
func servesWithoutLeader(service string) bool {
	return service == "naming" || service == "numgen" || service == "mq"
}
