// Package table is the replicated state of alerts: its rows, its commands and their appliers.
// Only package alerts imports it.
package table

import (
	"encoding/binary"
	"strconv"
	"time"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/command"
	"nekoq/services/owner"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// The tables.
const (
	Rules         state.TableID = 0x1d0 // name → Rule
	Receivers     state.TableID = 0x1d1 // ID → Receiver
	Firing        state.TableID = 0x1d2 // rule, 0, target → Alert
	Resolved      state.TableID = 0x1d3 // Sequence of the resolution → Alert
	Notifications state.TableID = 0x1d4 // ID of the receiver, Sequence → Notification
	Silences      state.TableID = 0x1d5 // name → Silence
)

// The commands, with their payloads.
const (
	KindSetRule       command.Kind = 0x0800 // SetRule
	KindDeleteRule    command.Kind = 0x0801 // DeleteRule
	KindTransition    command.Kind = 0x0802 // Transition
	KindDelivery      command.Kind = 0x0803 // Delivery
	KindAdopt         command.Kind = 0x0804 // Adopt
	KindRemind        command.Kind = 0x0805 // Remind
	KindSetSilence    command.Kind = 0x0806 // Silence
	KindDeleteSilence command.Kind = 0x0807 // DeleteSilence
	KindDefer         command.Kind = 0x0808 // Defer
	KindTested        command.Kind = 0x0809 // Tested
)

// Topic has an event for every change, with the rule's name as key. The data is a bool: whether the
// rule was deleted.
const Topic = watch.Topic(Rules)

// Register declares the tables and appliers.
func Register(reg *state.Registry) {
	reg.Table(Rules, "alert_rules")
	statetable.Versioned(reg, Rules, func(x *Rule) any { return x.Revision })
	reg.Table(Receivers, "alert_receivers")
	reg.Table(Firing, "alerts_firing")
	reg.Table(Resolved, "alerts_resolved")
	reg.Table(Notifications, "alert_notifications")
	reg.Table(Silences, "alert_silences")

	reg.Handle(KindSetRule, "alert_rule_set", clusterversion.Alerts, statetable.Decoded(applySetRule))
	state.Payload[SetRule](reg, KindSetRule)
	reg.Handle(KindDeleteRule, "alert_rule_delete", clusterversion.Alerts, statetable.Decoded(applyDeleteRule))
	reg.Audited(KindSetRule, KindDeleteRule)

	reg.Handle(KindTransition, "alert_transition", clusterversion.Alerts, statetable.Decoded(applyTransition))
	reg.Handle(KindDelivery, "alert_delivery", clusterversion.Alerts, statetable.Decoded(applyDelivery))
	reg.Handle(KindRemind, "alert_remind", clusterversion.AlertDelivery, statetable.Decoded(applyRemind))
	reg.Handle(KindDefer, "alert_defer", clusterversion.DeferredEmail, statetable.Decoded(applyDefer))
	reg.Unaudited("the leader only carries out a rule, and alerts have their own history", KindTransition, KindDelivery, KindRemind, KindDefer)

	reg.Handle(KindTested, "alert_tested", clusterversion.DeferredEmail, statetable.Decoded(applyTested))
	reg.Unaudited("it only clears a delivery error", KindTested)

	reg.Handle(KindAdopt, "alert_rule_adopt", clusterversion.Owners, statetable.Decoded(applyAdopt))
	reg.Unaudited("it repeats what the audit log says", KindAdopt)

	reg.Handle(KindSetSilence, "alert_silence_set", clusterversion.AlertDelivery, statetable.WithCommand(applySetSilence))
	reg.Handle(KindDeleteSilence, "alert_silence_delete", clusterversion.AlertDelivery, statetable.Decoded(applyDeleteSilence))
	reg.Audited(KindSetSilence, KindDeleteSilence)
	reg.Essential(KindDeleteRule, KindDeleteSilence, KindTested)
	reg.Essential(KindTransition, KindDelivery, KindRemind, KindDefer) // an alert must be able to report a full disk
	state.Payload[Silence](reg, KindSetSilence)
	statetable.OnClockStep(reg, Silences, (*Silence).followClock)
}

// Definition is what a rule watches.
type Definition struct {
	Name, On, Target, Operation string
	Above                       float64
	Window, For                 time.Duration
}

// Fields defines the stored encoding.
func (d *Definition) Fields(c *record.Codec) {
	c.String(&d.Name)
	c.String(&d.On)
	c.String(&d.Target)
	c.String(&d.Operation)
	c.Float(&d.Above)
	record.Int(c, &d.Window)
	record.Int(c, &d.For)
}

// Rule is a row of Rules.
type Rule struct {
	Definition
	Revision uint64 // of the last change of the definition or the receiver
	Receiver uint64
}

// Fields defines the stored encoding.
func (r *Rule) Fields(c *record.Codec) {
	r.Definition.Fields(c)
	c.Uint(&r.Revision)
	c.Uint(&r.Receiver)
}

// Destination is a webhook, a topic or email recipients. URL and Secret are encrypted with the cluster key.
type Destination struct {
	URL, Secret, Topic string

	Email  string
	Repeat time.Duration // between reminders; 0 for none
}

// Fields defines the stored encoding of all but the trailingFields.
func (d *Destination) Fields(c *record.Codec) {
	c.String(&d.URL)
	c.String(&d.Secret)
	c.String(&d.Topic)
}

func (d *Destination) hasTrailingFields() bool { return d.Email != "" || d.Repeat != 0 }

// trailingFields encodes the fields of cluster version 3, which must come last in the enclosing record.
func (d *Destination) trailingFields(c *record.Codec) {
	if c.Since(clusterversion.AlertDelivery, d.hasTrailingFields()) {
		c.String(&d.Email)
		record.Int(c, &d.Repeat)
	}
}

// Receiver is a row of Receivers: the destination of one rule, which gets its notifications in order.
// It outlives a change of the rule until none is pending, so that an alert is resolved where it fired.
type Receiver struct {
	ID   uint64 // revision of its creation
	Rule string
	Destination
	Error string // why its last attempt has failed

	// Owner is the user who set the rule last, and must be allowed to read Watched. Both are stored here
	// because notifications outlive their rule.
	Owner   owner.Owner
	Watched Definition

	// DeferredFrom is the receiver from whose email recipients Defer has taken this one, or 0.
	DeferredFrom uint64
}

// Fields defines the stored encoding.
func (r *Receiver) Fields(c *record.Codec) {
	c.Uint(&r.ID)
	c.String(&r.Rule)
	r.Destination.Fields(c)
	c.String(&r.Error)
	if c.More(r.IsOwnerRecorded()) {
		r.Owner.Fields(c)
		r.Watched.Fields(c)
		r.trailingFields(c)
	}
	record.Tagged(c, 81, clusterversion.DeferredEmail, &r.DeferredFrom, (*record.Codec).Uint)
}

// IsOwnerRecorded is false for a row from before cluster version 3. A recorded owner may be zero.
func (r *Receiver) IsOwnerRecorded() bool { return r.Watched.Name != "" }

// ReceiverKey is the key of a row of Receivers, and the prefix of its notifications.
func ReceiverKey(id uint64) []byte { return binary.BigEndian.AppendUint64(nil, id) }

// Sequence identifies and orders changes of state.
type Sequence struct {
	Revision uint64
	Index    uint32 // within the command
}

// Fields defines the stored encoding.
func (s *Sequence) Fields(c *record.Codec) {
	c.Uint(&s.Revision)
	record.Uint(c, &s.Index)
}

func (s Sequence) String() string {
	return strconv.FormatUint(s.Revision, 10) + "-" + strconv.FormatUint(uint64(s.Index), 10)
}

func (s Sequence) appendTo(key []byte) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(key, s.Revision), s.Index)
}

// Observation is the state of a target when its alert fired or was resolved.
type Observation struct {
	Target string
	Value  float64
	Text   string
}

// Fields defines the stored encoding.
func (o *Observation) Fields(c *record.Codec) {
	c.String(&o.Target)
	c.Float(&o.Value)
	c.String(&o.Text)
}

// Alert is a row of Firing or Resolved.
type Alert struct {
	ID       Sequence
	Rule, On string
	Observation
	Started, Ended time.Time
	// Muted is set if too many notifications were pending when the alert fired. A muted alert sends none.
	Muted bool
	// Undelivered is the last error of a notification that was given up.
	Undelivered string

	// Withheld is set if the alert fired during a silence, until its first notification is queued.
	Withheld  bool
	Reminded  time.Time // when KindRemind last queued a notification
	Reminders uint64
}

// Fields defines the stored encoding.
func (a *Alert) Fields(c *record.Codec) {
	a.ID.Fields(c)
	c.String(&a.Rule)
	c.String(&a.On)
	a.Observation.Fields(c)
	c.Time(&a.Started)
	c.Time(&a.Ended)
	c.Bool(&a.Muted)
	c.String(&a.Undelivered)
	if c.More(a.Withheld || !a.Reminded.IsZero()) {
		c.Bool(&a.Withheld)
		c.Time(&a.Reminded)
		c.Uint(&a.Reminders)
	}
}

// Queued returns the time of the alert's latest notification.
func (a *Alert) Queued() time.Time {
	switch {
	case !a.Ended.IsZero():
		return a.Ended
	case !a.Reminded.IsZero():
		return a.Reminded
	}
	return a.Started
}

func firingKey(rule, target string) []byte { return []byte(rule + "\x00" + target) }

// Notification is a row of Notifications.
type Notification struct {
	Sequence Sequence
	Alert    Alert // as it was when the notification was queued
}

// Fields defines the stored encoding.
func (n *Notification) Fields(c *record.Codec) {
	n.Sequence.Fields(c)
	n.Alert.Fields(c)
}

func notificationKey(receiver uint64, s Sequence) []byte { return s.appendTo(ReceiverKey(receiver)) }
