// Package table is the replicated state of discovery: service definitions, operators' overrides of
// instances ("edits"), and persistent instances. Ephemeral instances are in package registry.
//
// It defines the encoding of rows, command payloads and results, the deterministic appliers, and the
// Directory that serves reads from memory.
package table

import (
	"strings"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// Topic is the topic of discovery events. An event's key is the area, a zero byte and the service name in lower case.
const Topic watch.Topic = 0xc0

// The tables. Service names in keys are in lower case.
const (
	Services  state.TableID = 0xc0 // area, 0, service → Service
	Edits     state.TableID = 0xc1 // area, 0, service, 0, id → Edit
	Instances state.TableID = 0xc2 // area, 0, service, 0, id → Instance
)

// The commands, with their payloads and results.
const (
	KindSetService    command.Kind = 0x3000 // SetService → Service
	KindDeleteService command.Kind = 0x3001 // Name → the deleted Service
	KindSetEdit       command.Kind = 0x3002 // SetEdit → Edit
	KindDeleteEdit    command.Kind = 0x3003 // Name → the deleted Edit
	KindNoteEdits     command.Kind = 0x3004 // SweepEdits → nothing
	KindRegister      command.Kind = 0x3005 // RegisterAll → Changed
	KindDeregister    command.Kind = 0x3006 // Deregister → Changed
	KindChangeGroup   command.Kind = 0x3007 // ChangeGroup → Changed
)

// Register declares tables, appliers and the directory.
func Register(reg *state.Registry) {
	reg.Table(Services, "naming_services")
	reg.Table(Edits, "naming_edits")
	statetable.Versioned(reg, Services, func(x *Service) any { return x.Revision })
	statetable.Versioned(reg, Edits, func(x *Edit) any { return x.Revision })
	reg.Table(Instances, "naming_instances")
	reg.Handle(KindSetService, "naming_set_service", 1, statetable.WithCommand(applySetService))
	reg.Handle(KindDeleteService, "naming_delete_service", 1, statetable.Decoded(applyDeleteService))
	reg.Handle(KindSetEdit, "naming_set_edit", 1, statetable.WithCommand(applySetEdit))
	reg.Handle(KindDeleteEdit, "naming_delete_edit", 1, statetable.Decoded(applyDeleteEdit))
	reg.Handle(KindNoteEdits, "naming_note_edits", 1, statetable.Decoded(applySweepEdits))
	reg.Handle(KindRegister, "naming_register", 1, statetable.WithCommand(applyRegister))
	reg.Handle(KindDeregister, "naming_deregister", 1, statetable.WithCommand(applyDeregister))
	reg.Handle(KindChangeGroup, "naming_change_group", clusterversion.ChangeServiceGroup, statetable.WithCommand(applyChangeGroup))
	state.Payload[RegisterAll](reg, KindRegister)
	state.Payload[Deregister](reg, KindDeregister)
	reg.Audited(KindSetService, KindDeleteService, KindSetEdit, KindDeleteEdit, KindRegister, KindDeregister, KindChangeGroup)
	reg.Essential(KindDeleteService, KindDeleteEdit, KindNoteEdits, KindDeregister)
	state.EssentialIf(reg, KindChangeGroup, func(_ *state.View, c *ChangeGroup) bool { return len(c.Register) == 0 })
	reg.Unaudited("the leader sweeps overrides that match no instance automatically", KindNoteEdits)
	statetable.OnClockBack(reg, Edits, func(e *Edit, _, now int64) { e.Unmatched = min(e.Unmatched, now) })
	reg.AddIndex(IndexName, []state.TableID{Services, Edits, Instances}, func() state.Index { return newIndex() })
	reg.Current(IndexName) // requests read it without a view
}

// Name identifies a service, an instance or an override. ID is "" for a service.
type Name struct{ Area, Service, ID string }

// Fields defines the binary encoding.
func (n *Name) Fields(c *record.Codec) {
	c.String(&n.Area)
	c.String(&n.Service)
	c.String(&n.ID)
}

func (n *Name) serviceKey() []byte {
	return append(append([]byte(n.Area), 0), strings.ToLower(n.Service)...)
}

func (n *Name) instanceKey() []byte { return append(append(n.serviceKey(), 0), n.ID...) }

// Row returns the row of n in Services, Instances or Edits.
func (n *Name) Row(t state.TableID, noun string) state.NamedRow {
	if t == Services {
		return state.NamedRow{Table: t, Key: n.serviceKey(), Noun: noun, Name: n.Service}
	}
	return state.NamedRow{Table: t, Key: n.instanceKey(), Noun: noun, Name: n.ID}
}

// Check is a health check. Durations are in milliseconds.
type Check struct {
	Name, Type, Target, Method, Body, Initial string
	Headers                                   map[string][]string
	SkipVerify                                bool
	Interval, Timeout, RemoveAfter            uint64
	Passes, Failures                          uint64
}

// Fields defines the binary encoding.
func (x *Check) Fields(c *record.Codec) {
	for _, s := range []*string{&x.Name, &x.Type, &x.Target, &x.Method, &x.Body, &x.Initial} {
		c.String(s)
	}
	record.Map(c, &x.Headers, func(c *record.Codec, v *[]string) { record.List(c, v, (*record.Codec).String) })
	c.Bool(&x.SkipVerify)
	for _, n := range []*uint64{&x.Interval, &x.Timeout, &x.RemoveAfter, &x.Passes, &x.Failures} {
		c.Uint(n)
	}
}

// Change records the actor and time of the last write to a row.
type Change struct {
	Revision uint64 // the store revision
	Time     int64  // Unix nanoseconds
	Actor    string
}

func (x *Change) fields(c *record.Codec) {
	c.Uint(&x.Revision)
	c.Int(&x.Time)
	c.String(&x.Actor)
}

// Spec holds the settings of a service definition.
type Spec struct {
	Protect                     float64
	Balance, Owner, Description string
	Check                       *Check
}

func (x *Spec) fields(c *record.Codec) {
	c.Float(&x.Protect)
	c.String(&x.Balance)
	c.String(&x.Owner)
	c.String(&x.Description)
	record.Optional(c, &x.Check, record.Struct)
}

// Service is a row of Services. Title is the service name in its original case.
type Service struct {
	Title string
	Spec
	Change
}

// Fields defines the binary encoding.
func (x *Service) Fields(c *record.Codec) {
	c.String(&x.Title)
	x.Spec.fields(c)
	x.Change.fields(c)
}

// SetService is the payload that creates or replaces a service definition.
type SetService struct {
	Area, Service string
	Spec
}

// Fields defines the binary encoding.
func (x *SetService) Fields(c *record.Codec) {
	c.String(&x.Area)
	c.String(&x.Service)
	x.Spec.fields(c)
}

// OverrideSpec holds the values with which an operator overrides a registration. A nil field overrides nothing.
type OverrideSpec struct {
	Weight         *float64
	Offline, Drain *bool
	Priority       *int64
	Metadata       map[string]string
	Reason         string
}

func (x *OverrideSpec) fields(c *record.Codec) {
	record.Optional(c, &x.Weight, (*record.Codec).Float)
	record.Optional(c, &x.Offline, (*record.Codec).Bool)
	record.Optional(c, &x.Drain, (*record.Codec).Bool)
	record.Optional(c, &x.Priority, (*record.Codec).Int)
	c.StringMap(&x.Metadata)
	c.String(&x.Reason)
}

// Edit is a row of Edits: an override.
type Edit struct {
	OverrideSpec
	Change
	// Unmatched is the time since which the override has matched no instance, in Unix nanoseconds. It is
	// 0 while an instance matches.
	Unmatched int64
}

// Fields defines the binary encoding.
func (x *Edit) Fields(c *record.Codec) {
	x.OverrideSpec.fields(c)
	x.Change.fields(c)
	c.Int(&x.Unmatched)
}

// SetEdit is the payload that creates or replaces an override.
type SetEdit struct {
	Name
	OverrideSpec
}

// Fields defines the binary encoding.
func (x *SetEdit) Fields(c *record.Codec) {
	x.Name.Fields(c)
	x.OverrideSpec.fields(c)
}

// SweepEdits is the payload with which the leader lists the overrides that have stopped matching an
// instance (Lost), that match again (Found), and that have expired (Drop).
type SweepEdits struct{ Lost, Found, Drop []Name }

// Fields defines the binary encoding.
func (x *SweepEdits) Fields(c *record.Codec) {
	record.List(c, &x.Lost, record.Struct)
	record.List(c, &x.Found, record.Struct)
	record.List(c, &x.Drop, record.Struct)
}

// Port is a named port.
type Port struct {
	Name string
	Port uint64
}

// Fields defines the binary encoding.
func (x *Port) Fields(c *record.Codec) {
	c.String(&x.Name)
	c.Uint(&x.Port)
}

// Instance is a row of Instances.
type Instance struct {
	Service, ID         string // in their original case
	Addresses, Tags     []string
	Port                uint64
	Ports               []Port
	Weight              float64
	Version, Zone, Data string
	Metadata            map[string]string
	Disabled            bool
	Checks              []Check
	Change                     // the last write that changed the contents
	Client              string // that has registered it last, or ""
}

// Fields defines the binary encoding.
func (x *Instance) Fields(c *record.Codec) {
	x.contentFields(c)
	if c.More(x.Client != "") {
		c.String(&x.Client)
	}
}

// contentFields leaves out the optional fields, which an element of a list cannot have.
func (x *Instance) contentFields(c *record.Codec) {
	c.String(&x.Service)
	c.String(&x.ID)
	record.List(c, &x.Addresses, (*record.Codec).String)
	record.List(c, &x.Tags, (*record.Codec).String)
	c.Uint(&x.Port)
	record.List(c, &x.Ports, record.Struct)
	c.Float(&x.Weight)
	c.String(&x.Version)
	c.String(&x.Zone)
	c.String(&x.Data)
	c.StringMap(&x.Metadata)
	c.Bool(&x.Disabled)
	record.List(c, &x.Checks, record.Struct)
	x.Change.fields(c)
}

// RegisterOne is one instance of RegisterAll. Its Change and Client are left empty for the applier to set.
type RegisterOne struct {
	Area     string
	Instance Instance
}

// Fields defines the binary encoding.
func (x *RegisterOne) Fields(c *record.Codec) {
	c.String(&x.Area)
	x.Instance.contentFields(c)
}

// RegisterAll is the payload that registers persistent instances.
type RegisterAll struct {
	Instances []RegisterOne
	// NewCheckType is set to a type of check in Instances that older releases do not know, and would try to run.
	NewCheckType string
	// Client is the ID of the registering client, or "".
	Client string
	// IfClient, if set, rejects the command if one of the instances belongs to another client. It requires Client.
	IfClient string
}

// Fields defines the binary encoding.
func (x *RegisterAll) Fields(c *record.Codec) {
	record.List(c, &x.Instances, record.Struct)
	if c.Since(clusterversion.StaticChecks, x.NewCheckType != "" || x.Client != "") {
		c.String(&x.NewCheckType)
	}
	if c.Since(clusterversion.InstanceClients, x.Client != "") {
		c.String(&x.Client)
	}
	if c.Since(clusterversion.InstanceClients, x.IfClient != "") {
		c.String(&x.IfClient)
	}
}

// Deregister is the payload that deletes a persistent instance.
type Deregister struct {
	Name
	// Client, if set, keeps an instance that another client has registered.
	Client string
}

// Fields defines the binary encoding.
func (x *Deregister) Fields(c *record.Codec) {
	x.Name.Fields(c)
	if c.Since(clusterversion.InstanceClients, x.Client != "") {
		c.String(&x.Client)
	}
}

// Changed is the result of a registration or deregistration.
type Changed struct {
	Count     uint64   // instances that changed
	Revisions []uint64 // one for each instance of a registration
}

// Fields defines the binary encoding.
func (x *Changed) Fields(c *record.Codec) {
	c.Uint(&x.Count)
	record.List(c, &x.Revisions, (*record.Codec).Uint)
}
