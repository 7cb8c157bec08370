package amqptable

import (
	"bytes"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/internal/vhost"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// The commands for virtual hosts. The result of each is the VirtualHost.
const (
	KindSetVirtualHost    command.Kind = 0x5080
	KindDeleteVirtualHost command.Kind = 0x5081 // marks the host, whose objects a timer then deletes in batches
)

func registerVirtualHosts(reg *state.Registry) {
	reg.Handle(KindSetVirtualHost, "mq_set_vhost", clusterversion.AMQPManagement, statetable.WithCommand(applySetVirtualHost))
	reg.Handle(KindDeleteVirtualHost, "mq_delete_vhost", clusterversion.AMQPManagement, statetable.WithCommand(applyDeleteVirtualHost))
	state.Payload[SetVirtualHost](reg, KindSetVirtualHost)
	reg.Feature("virtual hosts", KindSetVirtualHost, KindDeleteVirtualHost)
	reg.Audited(KindSetVirtualHost, KindDeleteVirtualHost)
}

// SetVirtualHost is the payload of KindSetVirtualHost.
type SetVirtualHost struct {
	Name       string
	Spec       topology.VirtualHostSpec
	IfRevision *uint64 // needed to change an existing host

	Limits topology.HostLimits // a change, so that a sender who knows no limits keeps them; see HostLimits.With
}

// Fields defines the stored encoding.
func (p *SetVirtualHost) Fields(c *record.Codec) {
	c.String(&p.Name)
	p.Spec.Fields(c)
	record.Optional(c, &p.IfRevision, (*record.Codec).Uint)
	if c.Since(clusterversion.VirtualHostLimits, !p.Limits.IsZero()) {
		p.Limits.Fields(c)
	}
}

func applySetVirtualHost(tx *state.Tx, cmd *command.Command, p SetVirtualHost) ([]byte, error) {
	host, exists := topology.Of(tx).GetVirtualHost(p.Name)
	limits := host.Limits.With(p.Limits)
	hasEqualSpec := bytes.Equal(record.Encode(&host.VirtualHostSpec), record.Encode(&p.Spec))
	hasEqualLimits := bytes.Equal(record.Encode(&host.Limits), record.Encode(&limits))
	equal := hasEqualSpec && hasEqualLimits

	switch {
	case host.Deleting:
		return nil, errs.New(errs.Conflict, "virtual host %q is being deleted; create it again afterwards", p.Name)
	case !exists && topology.Of(tx).FreeVirtualHosts() <= 0:
		return nil, errs.New(errs.QuotaExceeded, "cannot create virtual host %q: the limit is %d; delete unused ones", p.Name, topology.MaxVirtualHosts)
	}
	if err := topology.CheckChange("virtual host", p.Name, host.Revision, equal || !exists, p.IfRevision != nil, p.IfRevision); err != nil {
		return nil, err
	}

	if !exists || !equal {
		host.VirtualHostSpec = p.Spec
		host.Limits = limits
		host.Touch(tx, cmd)
		tx.Put(topology.VirtualHosts, []byte(p.Name), record.Encode(&host))
		topology.Emit(tx, "vhost", p.Name, state.SetAction(exists))
	}
	if !hasEqualLimits {
		queuetable.CountHostBytes(tx, p.Name, limits.MaxBytes != nil)
		tx.Note(state.Note{Kind: "vhost", Name: []byte(p.Name), Action: "limit", Detail: limits.Describe()})
	}
	declareBuiltinExchanges(tx, cmd, p.Name)
	return record.Encode(&host), nil
}

func applyDeleteVirtualHost(tx *state.Tx, cmd *command.Command, p topology.Named) ([]byte, error) {
	host, exists := topology.Of(tx).GetVirtualHost(p.Name)
	switch {
	case !exists:
		return nil, topology.NotFound("vhost", p.Name)
	case p.Name == vhost.Default:
		return nil, errs.New(errs.FailedPrecond, "the virtual host / cannot be deleted; delete its queues and topics instead")
	case host.Deleting:
		return record.Encode(&host), nil
	}
	if err := topology.CheckChange("virtual host", p.Name, host.Revision, true /* equal */, false /* change */, p.IfRevision); err != nil {
		return nil, err
	}

	host.Deleting = true
	host.Touch(tx, cmd)
	tx.Put(topology.VirtualHosts, []byte(p.Name), record.Encode(&host))
	tx.Put(queuetable.Due, queuetable.DueKey(1 /* at once, whatever the clock says */, queuetable.DueVirtualHost, []byte(p.Name)), nil)
	tx.Emit(queuetable.TopicDue, nil, nil)
	tx.Emit(topology.TopicVirtualHosts, []byte(p.Name), nil)
	topology.Emit(tx, "vhost", p.Name, state.Deleted)
	return record.Encode(&host), nil
}

// clearVirtualHost deletes a batch of the objects of a marked host, and the host after the last one.
func clearVirtualHost(tx *state.Tx, host string) (done bool) {
	for deleted := 1; deleteFirstObject(tx, host); deleted++ {
		if deleted == queuetable.MaxTrimmed || tx.OverBudget() {
			return false
		}
	}

	deletePolicies(tx, host)
	queuetable.CountHostBytes(tx, host, false /* isLimited */)
	tx.Delete(topology.VirtualHosts, []byte(host))
	tx.Emit(topology.TopicVirtualHosts, []byte(host), nil)
	return true
}

func deleteFirstObject(tx *state.Tx, host string) (found bool) {
	for name := range topology.Of(tx).QueuesIn(host) {
		DeleteQueue(tx, name)
		return true
	}
	for name, topic := range topology.Of(tx).TopicsIn(host) {
		topology.DeleteTopic(tx, name, topic.Number, false /* cascade */)
		return true
	}
	return false
}
