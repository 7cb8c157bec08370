package pipelines

import (
	"nekoq/internal/clusterversion"
	"nekoq/pipelines/api"
	"nekoq/pipelines/internal/table"
	"nekoq/services/state"
)

// keepsAMQP reports whether a pipeline passes AMQP messages on as they are, given its Pipeline.KeepsAMQP.
func keepsAMQP(stored bool, spec *api.Spec) bool { return stored || spec.Sink.Queue != "" }

// shownKeepAMQP returns the field keep_amqp of a response. It leaves the default out if the source has no messages.
// It leaves any value out while the cluster may have older nodes, which would reject it when a client writes it back.
func shownKeepAMQP(keeps bool, spec *api.Spec, version uint32) *bool {
	readsMessages := spec.Source.Queue != "" || spec.Source.Topic != ""
	if version < clusterversion.PipelineAMQPOption || (keeps && !readsMessages) {
		return nil
	}
	return &keeps
}

// prepareKeepAMQP moves the field keep_amqp from the definition into the command. old is nil for a new pipeline.
func (c *change) prepareKeepAMQP(view *state.View, old *table.Entry) error {
	version := view.ClusterVersion()
	stored := version >= clusterversion.ForwardedAMQP // what the applier gives a new pipeline
	wanted := stored
	if old != nil {
		stored, wanted = old.KeepsAMQP, keepsAMQP(old.KeepsAMQP, c.old)
	}

	requested := c.spec.KeepAMQP
	c.spec.KeepAMQP = nil
	if requested != nil {
		wanted = *requested
	}

	keeps := keepsAMQP(stored, c.spec)
	switch {
	case keepsAMQP(wanted, c.spec) == keeps:
	case version >= clusterversion.PipelineAMQPOption:
		c.KeepAMQP, keeps = &wanted, wanted
	case requested != nil:
		return state.ErrVersionTooOld("a change of keep_amqp", clusterversion.PipelineAMQPOption, version)
	}
	c.shownKeepAMQP = shownKeepAMQP(keeps, c.spec, version)
	return nil
}
