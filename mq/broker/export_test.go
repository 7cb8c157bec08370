package broker

import "time"

// SweepOwners deletes the owners of MQTT client ids that would count no more at that time.
func (d *Door) SweepOwners(at time.Time) error { return d.bridging().sweepOwners(at) }

// Subscriptions is how many the door's own connection has.
func (d *Door) Subscriptions() int { return d.bridging().conn.NumSubscriptions() }

// SetLeading has the door take in what clients send as the door of a leader does, or of another
// node, until the leadership changes.
func (d *Door) SetLeading(leads bool) { d.bridging().setLeading(leads) }

// ReconnectOutside has the connection to the outside cluster begin anew.
func (d *Door) ReconnectOutside() { _ = d.outside.conn.ForceReconnect() }

// Peers is how many nodes the group that keeps JetStream's streams has, 0 where another node leads it.
func (d *Door) Peers() int {
	srv := d.running()
	if srv == nil || !srv.JetStreamIsLeader() {
		return 0
	}
	info, err := srv.Jsz(nil)
	if err != nil || info.Meta == nil {
		return 0
	}
	return info.Meta.Size
}
