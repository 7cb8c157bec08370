package table

import (
	"cmp"
	"encoding/binary"
	"strconv"

	"nekoq/hosts/api"
	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/errs"
	"nekoq/services/owner"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// The tables of commands. A command's ID is the revision of its dispatch.
const (
	Specs       state.TableID = 0x183 // ID → Spec
	Commands    state.TableID = 0x184 // ID → Command, apart from the Spec because each result changes it
	Results     state.TableID = 0x185 // ID, host → Result
	Outcomes    state.TableID = 0x186 // ID, ordinal → host, in the order in which results became final
	Open        state.TableID = 0x187 // hostKey(host, ID) → Deadline, for running and waiting results
	CommandKeys state.TableID = 0x188 // Spec.DedupeKey → ID
	CommandLoad state.TableID = 0x189 // loadKey or userLoadKey → sum of Command.Weight

	// TopicResults has an event for each final result. The key is CommandKey.
	TopicResults = watch.Topic(Results)
	// TopicDeadlines has an event when a command gets new deadlines or finishes.
	TopicDeadlines = watch.Topic(Commands)
)

// Spec is the part of a command that never changes.
type Spec struct {
	Selector  api.Selector
	Message   api.Message
	Timeout   int64
	Expire    int64
	Batch     string
	BatchSize int
	MaxFailed int // negative for no limit
	Actor     string
	DedupeKey string
	Path      []string
	Owner     owner.Owner
	Origin    uint64 // for a retry: the first command that it repeats
	StartBy   int64  // after it, only later batches begin; 0 for none
	Deadline  int64  // when it ends on all hosts, whatever Timeout allows; 0 for none

	// Series names commands that must not overlap on a host; "" for none.
	Series string
	// RepeatsSuccesses makes a retry omit only the hosts whose success came late, as those of jobs do.
	RepeatsSuccesses bool
	// PacesClusters passes Batch, MaxFailed and Expire down to the attached clusters among the hosts.
	PacesClusters bool
}

// OriginOf returns the origin of the command with this Spec and ID.
func (s *Spec) OriginOf(id uint64) uint64 { return cmp.Or(s.Origin, id) }

// endsAt returns the deadline of a host that was sent the command at a time.
func (s *Spec) endsAt(started int64) int64 {
	if s.Deadline == 0 {
		return started + s.Timeout
	}
	return min(started+s.Timeout, s.Deadline)
}

func (s *Spec) isAttempt() bool { return s.Origin != 0 || s.Deadline != 0 || s.StartBy != 0 }

func (s *Spec) attemptFields(c *record.Codec) {
	c.Uint(&s.Origin)
	c.Int(&s.Deadline)
	c.String(&s.Series)
	c.Bool(&s.RepeatsSuccesses)
	if c.More(s.StartBy != 0) {
		c.Int(&s.StartBy)
	}
}

// Fields is the stored form.
func (s *Spec) Fields(c *record.Codec) {
	s.fieldsWithoutOwner(c)
	if c.More(!s.Owner.IsZero() || s.isAttempt()) {
		s.Owner.Fields(c)
	}
	if c.More(s.isAttempt()) {
		s.attemptFields(c)
	}
	s.taggedFields(c)
}

func (s *Spec) taggedFields(c *record.Codec) {
	record.Tagged(c, 450, clusterversion.PacedClusters, &s.PacesClusters, (*record.Codec).Bool)
}

func (s *Spec) fieldsWithoutOwner(c *record.Codec) {
	c.Bool(&s.Selector.All)
	record.List(c, &s.Selector.Hosts, (*record.Codec).String)
	c.StringMap(&s.Selector.Labels)
	c.String(&s.Selector.Area)
	c.Bool(&s.Selector.Deep)

	c.String(&s.Message.Type)
	c.String(&s.Message.Command)
	record.List(c, &s.Message.Args, (*record.Codec).String)
	c.Bytes(&s.Message.Input)

	c.Int(&s.Timeout)
	c.Int(&s.Expire)
	c.String(&s.Batch)
	record.Int(c, &s.BatchSize)
	record.Int(c, &s.MaxFailed)
	c.String(&s.Actor)
	c.String(&s.DedupeKey)
	record.List(c, &s.Path, (*record.Codec).String)
}

// Command is the progress of a command.
type Command struct {
	ID                uint64
	Name              string // api.Message.Name
	Created, Finished int64
	Total             int
	Queued, Running   int
	Done              int // final results
	Outcomes          map[string]int
	NextHost          string // no result before this name is queued
	Weight            int    // for retention, in results; large inputs and nested results count as several
	Cancelled         string // why it was cancelled, if hosts were running then
	Rewound           int64  // replaces a Created that lay in the future, as the start of its expiry
	User              string // whose share Weight counts for; "" if not recorded
	Assumed           int    // its rows in Assumptions
	ExtraFailures     int    // sum of Report.ExtraFailures
}

// Fields is the stored form.
func (m *Command) Fields(c *record.Codec) {
	c.Uint(&m.ID)
	c.String(&m.Name)
	c.Int(&m.Created)
	c.Int(&m.Finished)
	for _, n := range []*int{&m.Total, &m.Queued, &m.Running, &m.Done, &m.Weight} {
		record.Int(c, n)
	}
	record.Map(c, &m.Outcomes, record.Int[int])
	c.String(&m.NextHost)

	hasUser := m.User != "" || m.Assumed != 0
	if c.More(m.Cancelled != "" || m.Rewound != 0 || hasUser) {
		c.String(&m.Cancelled)
	}
	if c.More(m.Rewound != 0 || hasUser) {
		c.Int(&m.Rewound)
	}
	if c.More(hasUser) {
		c.String(&m.User)
	}
	if c.More(m.Assumed != 0) {
		record.Int(c, &m.Assumed)
	}
	record.Tagged(c, 451, clusterversion.PacedClusters, &m.ExtraFailures, record.Int[int])
}

// TaskKey identifies the command outside the cluster. IDs alone repeat after a restore.
func (m *Command) TaskKey() string {
	return strconv.FormatUint(m.ID, 10) + "-" + strconv.FormatInt(m.Created, 36)
}

// Outcome is what a host reported.
type Outcome struct {
	State, Code, Error string
	ExitStatus         *int
	Stdout, Stderr     []byte // the last api.MaxTailBytes
	Partial            bool   // there is more output than the tails
	Node               string // that has the whole output, if any does
	Children           []byte // []api.Result as JSON
}

// Fields is the stored form.
func (o *Outcome) Fields(c *record.Codec) {
	c.String(&o.State)
	c.String(&o.Code)
	c.String(&o.Error)
	record.Optional(c, &o.ExitStatus, record.Int[int])
	c.Bytes(&o.Stdout)
	c.Bytes(&o.Stderr)
	c.Bool(&o.Partial)
	c.String(&o.Node)
	c.Bytes(&o.Children)
}

// Result is a row of Results. Until it is final, its Outcome has only a State.
type Result struct {
	Host HostRef
	Outcome
	Started, Finished int64
	Late              bool // the Outcome has replaced an assumed one
}

// Fields is the stored form.
func (r *Result) Fields(c *record.Codec) {
	r.Host.Fields(c)
	r.Outcome.Fields(c)
	c.Int(&r.Started)
	c.Int(&r.Finished)
	if c.More(r.Late) {
		c.Bool(&r.Late)
	}
}

// Deadline is a row of Open.
type Deadline struct {
	Command uint64
	Host    string
	At      int64
	Running bool // otherwise the result is waiting
}

// Fields is the stored form.
func (d *Deadline) Fields(c *record.Codec) {
	c.Uint(&d.Command)
	c.String(&d.Host)
	c.Int(&d.At)
	c.Bool(&d.Running)
}

// CommandKey is the key of a command in its tables and events.
func CommandKey(id uint64) []byte { return binary.BigEndian.AppendUint64(nil, id) }

func resultKey(id uint64, host string) []byte { return append(CommandKey(id), host...) }

func outcomeKey(id uint64, ordinal int) []byte {
	return binary.BigEndian.AppendUint64(CommandKey(id), uint64(ordinal))
}

func commandNotFound(id uint64) error {
	return errs.New(errs.NotFound, "command %d not found; commands are kept for 7 days", id).
		With(errs.Detail{Field: "command", Value: strconv.FormatUint(id, 10)})
}

// GetCommand returns the progress of a command, or not_found.
func GetCommand(r state.Reader, id uint64) (*Command, error) {
	c, err := statetable.Get[Command](r, Commands, CommandKey(id))
	if err == nil && c == nil {
		return nil, commandNotFound(id)
	}
	return c, err
}

// GetSpec returns the definition of a command, or not_found.
func GetSpec(r state.Reader, id uint64) (*Spec, error) {
	s, err := statetable.Get[Spec](r, Specs, CommandKey(id))
	if err == nil && s == nil {
		return nil, commandNotFound(id)
	}
	return s, err
}

// DedupeKey scopes a deduplication key to its caller.
func DedupeKey(caller, key string) string { return caller + "\x00" + key }

// FindCommand returns the command with a deduplication key, or nil.
func FindCommand(r state.Reader, dedupeKey string) (*Command, error) {
	if dedupeKey == "" {
		return nil, nil
	}
	id, ok := r.Get(CommandKeys, []byte(dedupeKey))
	if !ok {
		return nil, nil
	}
	return statetable.Get[Command](r, Commands, id)
}

// ScanCommands calls fn for the commands below the key before (nil for all), newest first, until it returns false.
func ScanCommands(r state.Reader, before []byte, fn func(*Command) bool) (err error) {
	r.ScanReverse(Commands, nil, before, func(_, stored []byte) bool {
		var c Command
		c, err = record.Decode[Command](stored)
		return err == nil && fn(&c)
	})
	return err
}

// GetResult returns the result of a command on a host, or not_found.
func GetResult(r state.Reader, id uint64, host string) (*Result, error) {
	res, err := statetable.Get[Result](r, Results, resultKey(id, host))
	if err == nil && res == nil {
		return nil, errs.New(errs.NotFound, "command %d was not sent to host %q", id, host).With(errs.Detail{Field: "host", Value: host})
	}
	return res, err
}

// HasResult reports whether a command selected a host.
func HasResult(r state.Reader, id uint64, host string) bool {
	_, ok := r.Get(Results, resultKey(id, host))
	return ok
}

// ScanResults calls fn for the results of a command, starting at the host from, until it returns false.
func ScanResults(r state.Reader, id uint64, from string, fn func(*Result) bool) error {
	return statetable.Scan(r, Results, resultKey(id, from), CommandKey(id+1), func(_ []byte, res Result) bool { return fn(&res) })
}

// GetOutcome returns the result that was the ordinal-th to become final, counted from 0.
func GetOutcome(r state.Reader, id uint64, ordinal int) (*Result, error) {
	host, _ := r.Get(Outcomes, outcomeKey(id, ordinal))
	return GetResult(r, id, string(host))
}

// ScanOpen calls fn for the running and waiting results of a host, or of all hosts if it is empty.
func ScanOpen(r state.Reader, host string, fn func(*Deadline)) error {
	var start, end []byte
	if host != "" {
		start, end = ownedRange(host)
	}
	return statetable.Each(r, Open, start, end, fn)
}
