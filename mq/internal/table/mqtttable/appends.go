package mqtttable

import (
	"nekoq/internal/clusterversion"
	"nekoq/mq/internal/table/topology"
)

// A node appends a message to its event log, or to another stream of nats-server, before it submits the publish.
// If the node dies in between, the client sends the message again, and the stream must recognize it by its ID.
// A packet ID cannot serve as that, because a client may use it again for an equal message. So each session
// numbers its appends, and the count advances only with the command. A message that is sent again gets its
// earlier number, and a new one never gets the number of one that was acknowledged.

// Appends has the numbers of a session's latest published appends. Each QoS has its own, because a message of
// QoS 1 whose PUBACK was lost is a new one when it comes again, and would shift those of QoS 2 behind it.
type Appends struct{ QoS1, QoS2 uint64 }

// Latest returns the number for a QoS.
func (a *Appends) Latest(qos uint8) *uint64 {
	if qos == 2 {
		return &a.QoS2
	}
	return &a.QoS1
}

// lacksAppend reports whether a publish would be acknowledged although its event log has not got it. That happens
// when its node has learned late of the log, or of the cluster's version.
func (u *update) lacksAppend(p *Publish) bool {
	isAcknowledged := p.QoS > 0 && (p.Mode == Strict || p.Mode == Final)
	if !isAcknowledged || p.Append != 0 || p.Topic == "" || !u.tx.AtLeastVersion(clusterversion.LoggedMQTT) {
		return false
	}

	topic, _ := topology.Of(u.tx).GetTopic(p.Topic)
	return topic.Log
}

// countAppend uses up the number of a message that is published.
func (u *update) countAppend(from uint64, p *Publish) {
	if p.Append == 0 {
		return
	}

	if b := u.backlog(from); b != nil {
		latest := b.Appends.Latest(p.QoS)
		*latest = max(*latest, p.Append)
		b.changed = true
	}
}
