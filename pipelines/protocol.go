package pipelines

import (
	"nekoq/internal/clusterversion"
	"nekoq/pipelines/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/state"
)

// protocolOf returns the version of the runtime protocol that all nodes know.
func protocolOf(view *state.View) int {
	if view.ClusterVersion() < clusterversion.LoopedRecords {
		return api.OldestProtocol
	}
	return api.ProtocolWithLoops
}

// checkProtocol rejects a runtime that would ignore options of its pipelines, such as exclude_tables.
func checkProtocol(q *api.PollRequest) error {
	if q.Protocol >= api.OldestProtocol || q.Leaving { // the last poll names no protocol, and gets no task
		return nil
	}
	return errs.New(errs.VersionTooOld, "runtime %s knows only version %d of the protocol, and the cluster needs at least %d; upgrade it to %s or later",
		q.Name, q.Protocol, api.OldestProtocol, clusterversion.ReleaseOf(clusterversion.Floor))
}

// awaitsOffer reports whether a poll is the first of a runtime that names its protocol only after an offer,
// as those of 0.7.0 do.
func awaitsOffer(q *api.PollRequest) bool { return q.Protocol == 0 && q.Version == 0 && !q.Leaving }

// offer returns an assignment without tasks, after which the runtime polls again with its protocol.
func offer(cfg *Config) *api.Assignment {
	const version = 2 // even, unlike those of real assignments
	return &api.Assignment{
		Version: version, Protocol: api.OldestProtocol, Interval: operation.Duration(cfg.HeartbeatInterval), Lease: operation.Duration(cfg.Lease),
	}
}
