package commands

import (
	"nekoq/hosts/api"
	"nekoq/hosts/internal/table"
	"nekoq/internal/clusterversion"
	"nekoq/services/state"
)

// tooOldForBatch is the refusal for an attached cluster that would ignore a task's pacing.
const tooOldForBatch = "this cluster is too old for batch, and would run the command on all its hosts at once; " +
	"upgrade it, or start the command there"

// setPacing sets the size of a command's batches, and whether its pacing is passed down to attached clusters.
func setPacing(view *state.View, spec *table.Spec, hosts []table.HostRef) (err error) {
	clusters := 0
	for _, ref := range hosts {
		host, err := table.GetHost(view, ref.Name)
		if err != nil {
			return err
		}
		if host.Cluster {
			clusters++
		}
	}

	canPace := view.ClusterVersion() >= clusterversion.PacedClusters
	if spec.Batch == "" {
		spec.BatchSize = len(hosts)
		spec.PacesClusters = clusters > 0 && spec.Expire > 0 && canPace
		return nil
	}

	if clusters > 0 && !canPace {
		return state.ErrVersionTooOld("batch together with deep", clusterversion.PacedClusters, view.ClusterVersion())
	}
	spec.PacesClusters = clusters > 0
	spec.BatchSize, err = api.BatchSize("batch", spec.Batch, len(hosts)-clusters)
	return err
}

// extraFailuresOf returns the value of table.Report.ExtraFailures.
func extraFailuresOf(view *state.View, r *api.ResultReport) (int, error) {
	failures := countFailures(r.Children)
	if failures <= 1 {
		return 0, nil
	}
	spec, err := table.GetSpec(view, r.ID)
	if err != nil || !spec.PacesClusters {
		return 0, err
	}
	return failures - 1, nil
}

// countFailures returns the number of hosts that have not succeeded, at any depth. An attached cluster counts as
// one if none of its hosts explains its outcome.
func countFailures(results []api.Result) (n int) {
	for _, r := range results {
		if r.State != api.OK {
			n += max(countFailures(r.Children), 1)
		}
	}
	return n
}
