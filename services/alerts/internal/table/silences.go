package table

import (
	"math"
	"slices"
	"strings"
	"time"

	"nekoq/internal/statetable"
	"nekoq/services/alerts/api"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// silenceRetention is how long an expired silence is kept, unless its row is needed.
const silenceRetention = 5 * 24 * time.Hour

// Silence is a row of Silences. Rule, Target and Job are names, or prefixes that end with *.
type Silence struct {
	Name, Rule, Target, Job string
	Starts, Ends            time.Time
	Comment, Actor          string
	Rewound                 statetable.Rewound
}

// Fields defines the stored encoding.
func (s *Silence) Fields(c *record.Codec) {
	c.String(&s.Name)
	c.String(&s.Rule)
	c.String(&s.Target)
	c.String(&s.Job)
	c.Time(&s.Starts)
	c.Time(&s.Ends)
	c.String(&s.Comment)
	c.String(&s.Actor)
	s.Rewound.Fields(c)
}

// followClock keeps an active silence active when the clock goes back to before its start, and when it returns.
func (s *Silence) followClock(from, now int64) {
	at := time.Unix(0, now)
	if s.State(time.Unix(0, from)) != api.SilenceActive || (s.Rewound <= 0 && !at.Before(s.Starts)) {
		return
	}

	shift := s.Rewound.Follow(from, now)
	s.Starts = s.Starts.Add(shift)
	s.Ends = s.Ends.Add(shift)
	if at.Before(s.Starts) {
		s.Starts = at
	}
}

// State returns whether the silence is pending, active or expired at a time.
func (s *Silence) State(now time.Time) string {
	switch {
	case now.Before(s.Starts):
		return api.SilencePending
	case now.Before(s.Ends):
		return api.SilenceActive
	}
	return api.SilenceExpired
}

// ListSilences returns all silences, by name.
func ListSilences(r state.Reader) ([]Silence, error) {
	return list[Silence](r, Silences, nil, nil, math.MaxInt)
}

// ActiveSilences are the silences that apply at one time.
type ActiveSilences []Silence

// SilencesAt returns the silences that apply at a time.
func SilencesAt(r state.Reader, now time.Time) (ActiveSilences, error) {
	all, err := ListSilences(r)
	return slices.DeleteFunc(all, func(s Silence) bool { return s.State(now) != api.SilenceActive }), err
}

// Find returns the name of a silence that matches an alert, or "".
func (active ActiveSilences) Find(alert *Alert) string {
	for i := range active {
		if s := &active[i]; matches(s.Rule, alert.Rule) && (s.Target == "" || matches(s.Target, alert.Target)) {
			return s.Name
		}
	}
	return ""
}

// MatchJob reports whether a job is silenced.
func (active ActiveSilences) MatchJob(area, name string) bool {
	job := area + "/" + name
	return slices.ContainsFunc(active, func(s Silence) bool { return matches(s.Job, job) })
}

func matches(pattern, name string) bool {
	prefix, isPrefix := strings.CutSuffix(pattern, "*")
	return name == pattern || (isPrefix && strings.HasPrefix(name, prefix))
}

// applySetSilence stores a silence and returns its row. It also deletes expired ones.
func applySetSilence(tx *state.Tx, cmd *command.Command, p Silence) ([]byte, error) {
	all, err := ListSilences(tx)
	if err != nil {
		return nil, err
	}

	_, exists := tx.Get(Silences, []byte(p.Name))
	full := !exists && len(all) >= api.MaxSilences
	cutoff := time.Unix(0, tx.Time())
	if !full {
		cutoff = time.Unix(0, state.RetentionTime(tx, tx.Time())).Add(-silenceRetention)
	}
	expired := slices.DeleteFunc(all, func(s Silence) bool { return s.Ends.After(cutoff) })
	if full {
		if err := checkSilenceRoom(tx, p.Name, cmd.Actor, len(expired)); err != nil {
			return nil, err
		}
	}

	for i := range expired {
		tx.Delete(Silences, []byte(expired[i].Name))
	}
	p.Actor = cmd.Actor
	row := record.Encode(&p)
	tx.Put(Silences, []byte(p.Name), row)
	tx.Note(state.Note{Kind: "alert", Name: []byte(p.Name), Action: state.SetAction(exists), Detail: p.auditDetail()})
	return row, nil
}

func (s *Silence) auditDetail() string {
	text := "silence"
	for _, matcher := range [][2]string{{"rule", s.Rule}, {"target", s.Target}, {"job", s.Job}} {
		if matcher[1] != "" {
			text += " " + matcher[0] + "=" + matcher[1]
		}
	}
	return text
}

// DeleteSilence deletes a silence.
type DeleteSilence struct{ Name string }

// Fields defines the stored encoding.
func (d *DeleteSilence) Fields(c *record.Codec) { c.String(&d.Name) }

func applyDeleteSilence(tx *state.Tx, p DeleteSilence) ([]byte, error) {
	if _, exists := tx.Get(Silences, []byte(p.Name)); !exists {
		return nil, errs.New(errs.NotFound, "name: silence %q not found", p.Name).With(errs.Detail{Field: "name", Value: p.Name})
	}

	tx.Delete(Silences, []byte(p.Name))
	tx.Note(state.Note{Kind: "alert", Name: []byte(p.Name), Action: state.Deleted, Detail: "silence"})
	return nil, nil
}
