package table

import (
	"fmt"
	"maps"

	"nekoq/hosts/api"
	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// The tables and commands of hosts.
const (
	Hosts   state.TableID = 0x180 // name → Host
	History state.TableID = 0x181 // hostKey(name, revision) → Event

	KindHostUpdate  command.Kind = 0x6000 // Update; the result is the Host
	KindMaintenance command.Kind = 0x6001 // Maintenance; the result is the Host
	KindHostRemove  command.Kind = 0x6002 // HostRef
	KindPresence    command.Kind = 0x6003 // Presence
	KindFacts       command.Kind = 0x6004 // NewFacts

	// TopicHosts has an event for each change of a Host. The key is its name.
	TopicHosts = watch.Topic(Hosts)
)

// Facts is the stored form of api.Facts.
type Facts api.Facts

// Fields is the stored form.
func (f *Facts) Fields(c *record.Codec) {
	for _, s := range []*string{&f.Hostname, &f.OS, &f.Arch, &f.Distribution, &f.Kernel, &f.Address, &f.AgentVersion} {
		c.String(s)
	}
	record.Int(c, &f.CPUs)
	c.Int(&f.MemoryBytes)
}

// Host is a row of Hosts.
type Host struct {
	Name, Area  string
	Labels      map[string]string
	Facts       Facts
	Hardware    string
	KeyHash     string
	Revision    uint64 // of the enrolment, so it differs when a name is enrolled again
	Enrolled    int64
	Since       int64 // last change of Online
	Cluster     bool
	Online      bool
	Maintenance bool
}

// Fields is the stored form.
func (h *Host) Fields(c *record.Codec) {
	c.String(&h.Name)
	c.String(&h.Area)
	c.StringMap(&h.Labels)
	h.Facts.Fields(c)
	c.String(&h.Hardware)
	c.String(&h.KeyHash)
	c.Uint(&h.Revision)
	c.Int(&h.Enrolled)
	c.Int(&h.Since)
	c.Bool(&h.Cluster)
	c.Bool(&h.Online)
	c.Bool(&h.Maintenance)
}

// Ref returns what commands name the host by.
func (h *Host) Ref() HostRef { return HostRef{Name: h.Name, Area: h.Area, Revision: h.Revision} }

// HostRef is a host as it was when the caller's permission on it was checked.
type HostRef struct {
	Name, Area string
	Revision   uint64
}

// Fields is the stored form.
func (r *HostRef) Fields(c *record.Codec) {
	c.String(&r.Name)
	c.String(&r.Area)
	c.Uint(&r.Revision)
}

// Event is a row of History.
type Event struct {
	Time  int64
	Event string
}

// Fields is the stored form.
func (e *Event) Fields(c *record.Codec) {
	c.Int(&e.Time)
	c.String(&e.Event)
}

// Update changes the area or labels of a host.
type Update struct {
	Host         HostRef
	Area         string
	Labels       map[string]string
	RemoveLabels []string
}

// Fields is the stored form.
func (u *Update) Fields(c *record.Codec) {
	u.Host.Fields(c)
	c.String(&u.Area)
	c.StringMap(&u.Labels)
	record.List(c, &u.RemoveLabels, (*record.Codec).String)
}

// Maintenance turns maintenance mode on or off.
type Maintenance struct {
	Host HostRef
	On   bool
}

// Fields is the stored form.
func (m *Maintenance) Fields(c *record.Codec) {
	m.Host.Fields(c)
	c.Bool(&m.On)
}

// Presence marks a host as online or offline.
type Presence struct {
	Host   string
	Online bool
}

// Fields is the stored form.
func (p *Presence) Fields(c *record.Codec) {
	c.String(&p.Host)
	c.Bool(&p.Online)
}

// NewFacts replaces the facts of a host.
type NewFacts struct {
	Host  HostRef
	Facts Facts
}

// Fields is the stored form.
func (n *NewFacts) Fields(c *record.Codec) {
	n.Host.Fields(c)
	n.Facts.Fields(c)
}

func registerHosts(reg *state.Registry, areas Areas) {
	reg.Table(Hosts, "hosts")
	reg.Table(History, "host_history")

	reg.Handle(KindHostUpdate, "host_update", clusterversion.Hosts, statetable.Decoded(func(tx *state.Tx, p Update) ([]byte, error) {
		return applyUpdate(tx, p, areas)
	}))
	reg.Handle(KindMaintenance, "host_maintenance", clusterversion.Hosts, statetable.Decoded(applyMaintenance))
	reg.Handle(KindHostRemove, "host_remove", clusterversion.Hosts, statetable.Decoded(applyRemove))
	reg.Handle(KindPresence, "host_presence", clusterversion.Hosts, statetable.Decoded(applyPresence))
	reg.Handle(KindFacts, "host_facts", clusterversion.Hosts, statetable.Decoded(applyFacts))
	reg.Audited(KindHostUpdate, KindMaintenance, KindHostRemove)
	reg.Essential(KindHostRemove)
	reg.Unaudited("a host reports on itself, and its history keeps the changes", KindPresence, KindFacts)

	areas.AddUser("hosts", func(r state.Reader, area string) (used bool) {
		_ = ScanHosts(r, "", func(h *Host) bool {
			used = h.Area == area
			return !used
		})
		return used
	})
}

// GetHost returns a host, or not_found.
func GetHost(r state.Reader, name string) (*Host, error) {
	h, err := statetable.Get[Host](r, Hosts, []byte(name))
	if err == nil && h == nil {
		return nil, errs.New(errs.NotFound, "host %q not found", name).With(errs.Detail{Field: "host", Value: name})
	}
	return h, err
}

// ScanHosts calls fn for the hosts in the order of their names, starting at from, until it returns false.
func ScanHosts(r state.Reader, from string, fn func(*Host) bool) error {
	return statetable.Scan(r, Hosts, []byte(from), nil, func(_ []byte, h Host) bool { return fn(&h) })
}

// ScanHistory calls fn for the events of a host, oldest first.
func ScanHistory(r state.Reader, host string, fn func(*Event)) error {
	start, end := ownedRange(host)
	return statetable.Each(r, History, start, end, fn)
}

// resolveHost returns the host that ref names, unless it was moved or replaced since.
func resolveHost(r state.Reader, ref HostRef) (*Host, error) {
	h, err := GetHost(r, ref.Name)
	if err == nil && h.Ref() != ref {
		return nil, errs.New(errs.Conflict, "host %q was moved or enrolled again during the request; try again", ref.Name)
	}
	return h, err
}

// putHost stores a host, and adds the event to its history unless that is empty.
func putHost(tx *state.Tx, h *Host, event string) []byte {
	stored := record.Encode(h)
	tx.Put(Hosts, []byte(h.Name), stored)
	tx.Emit(TopicHosts, []byte(h.Name), nil)
	WakeAgent(tx, h.Name)
	if event == "" {
		return stored
	}

	tx.Put(History, hostKey(h.Name, tx.Next()), record.Encode(&Event{Time: tx.Time(), Event: event}))
	start, end := ownedRange(h.Name)
	kept := 0
	tx.ScanReverse(History, start, end, func(key, _ []byte) bool {
		if kept++; kept > api.MaxHostEvents {
			tx.DeleteFound(History, append([]byte(nil), key...))
		}
		return true
	})
	return stored
}

func noteHost(tx *state.Tx, area, name, action, detail string) {
	tx.Note(state.Note{Kind: "host", Name: []byte(area + "/" + name), Action: action, Detail: detail})
}

func requireArea(r state.Reader, areas Areas, area string) error {
	if areas.Exists(r, area) {
		return nil
	}
	return errs.New(errs.NotFound, "area %q not found; create it with `nekoq area create`", area).With(errs.Detail{Field: "area", Value: area})
}

func applyUpdate(tx *state.Tx, p Update, areas Areas) ([]byte, error) {
	h, err := resolveHost(tx, p.Host)
	if err != nil {
		return nil, err
	}
	if err := requireArea(tx, areas, p.Area); err != nil {
		return nil, err
	}

	labels := map[string]string{}
	maps.Copy(labels, h.Labels)
	maps.Copy(labels, p.Labels)
	for _, name := range p.RemoveLabels {
		delete(labels, name)
	}
	if len(labels) > api.MaxLabels {
		return nil, errs.Invalid("labels", len(labels), fmt.Sprintf("at most %d labels on a host; remove some", api.MaxLabels))
	}
	if h.Area == p.Area && maps.Equal(labels, h.Labels) {
		return record.Encode(h), nil
	}

	noteHost(tx, h.Area, h.Name, state.Changed, "area "+p.Area+", labels "+formatLabels(labels))
	h.Area = p.Area
	h.Labels = labels
	return putHost(tx, h, ""), nil
}

func formatLabels(labels map[string]string) string {
	text := ""
	for _, name := range record.SortedKeys(nil, labels) {
		text += "," + name + "=" + labels[name]
	}
	if text == "" {
		return "none"
	}
	return text[1:]
}

func applyMaintenance(tx *state.Tx, p Maintenance) ([]byte, error) {
	h, err := resolveHost(tx, p.Host)
	if err != nil {
		return nil, err
	}
	if h.Maintenance == p.On {
		return record.Encode(h), nil
	}

	event := api.EventMaintenanceOff
	if p.On {
		event = api.EventMaintenanceOn
	}
	h.Maintenance = p.On
	noteHost(tx, h.Area, h.Name, state.Changed, event)
	return putHost(tx, h, event), nil
}

func applyRemove(tx *state.Tx, ref HostRef) ([]byte, error) {
	h, err := resolveHost(tx, ref)
	if err != nil {
		return nil, err
	}

	tx.Delete(Hosts, []byte(h.Name))
	deleteOwned(tx, History, h.Name)
	forgetInstances(tx, h.Name)
	tx.Emit(TopicHosts, []byte(h.Name), nil)
	WakeAgent(tx, h.Name)
	noteHost(tx, h.Area, h.Name, state.Deleted, "")
	return nil, abandonResults(tx, h.Name)
}

func applyPresence(tx *state.Tx, p Presence) ([]byte, error) {
	h, err := GetHost(tx, p.Host)
	if err != nil || h.Online == p.Online {
		return nil, err
	}

	h.Online = p.Online
	h.Since = tx.Time()
	if !p.Online {
		putHost(tx, h, api.EventOffline)
		return nil, nil
	}
	putHost(tx, h, api.EventOnline)
	return nil, resumeResults(tx, h.Name)
}

func applyFacts(tx *state.Tx, p NewFacts) ([]byte, error) {
	h, err := resolveHost(tx, p.Host)
	if err != nil || h.Facts == p.Facts {
		return nil, err
	}

	h.Facts = p.Facts
	putHost(tx, h, "")
	return nil, nil
}
