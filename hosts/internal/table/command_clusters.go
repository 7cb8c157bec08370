package table

import (
	"nekoq/hosts/api"
	"nekoq/internal/statetable"
	"nekoq/services/operation"
)

// An attached cluster is one host of a command, but stands for many. So that the command's pacing holds for
// those too, the cluster gets what is left of it, and is a batch of its own. Nobody here knows how many batches
// it needs, so its deadline is renewed for as long as it is online.

// Paces reports whether a host is an attached cluster that gets the command's pacing.
func (s *Spec) Paces(host *Host) bool { return s.PacesClusters && host.Cluster }

func (s *Spec) batchesClusters() bool { return s.PacesClusters && s.Batch != "" }

// runsAlone reports whether a result is that of a cluster, whose own hosts fill a batch.
func (e *execution) runsAlone(res *Result) bool {
	if !e.spec.batchesClusters() {
		return false
	}
	host, _ := statetable.Get[Host](e.tx, Hosts, []byte(res.Host.Name)) // start reports a corrupt row
	return host != nil && host.Cluster
}

// PacingLeft returns the pacing for an attached cluster that is sent a command at a time.
func PacingLeft(c *Command, spec *Spec, now int64) *api.TaskPacing {
	pacing := &api.TaskPacing{Batch: spec.Batch, Expire: operation.Duration(min(max(c.expires(spec)-now, 0), spec.Expire))}
	if spec.MaxFailed >= 0 {
		pacing.MaxFailed = new(max(spec.MaxFailed-c.failed(), 0))
	}

	// Zero would mean no limit.
	if hasStartLimit(c, spec) {
		pacing.StartWithin = operation.Duration(max(spec.StartBy-now, 1))
	}
	if spec.Deadline != 0 {
		pacing.EndWithin = operation.Duration(max(spec.Deadline-now, 1))
	}
	return pacing
}
