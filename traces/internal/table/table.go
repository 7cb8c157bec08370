// Package table is the replicated state of traces: the sampling rates. Spans and logs are not
// replicated. Only package traces imports it.
package table

import (
	"strings"

	"nekoq/internal/clusterversion"
	"nekoq/internal/share"
	"nekoq/internal/statetable"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/traces/api"
)

// Rates maps 0, service → row. The empty service is the default.
const Rates state.TableID = 0x1c0

// The commands, with their payloads.
const (
	KindSet    command.Kind = 0x8000 // Rate
	KindDelete command.Kind = 0x8001 // Ref
)

// Register declares the table and the appliers.
func Register(reg *state.Registry) {
	reg.Table(Rates, "sampling_rates")
	reg.Handle(KindSet, "sampling_set", clusterversion.Traces, statetable.WithCommand(applySet))
	reg.Handle(KindDelete, "sampling_delete", clusterversion.Traces, statetable.Decoded(applyDelete))
	reg.Audited(KindSet, KindDelete)
	reg.Essential(KindDelete)
}

// Rate is the sampling rate of a service.
type Rate struct {
	Service string
	Rate    float64
}

// Fields is the stored form.
func (r *Rate) Fields(c *record.Codec) {
	c.String(&r.Service)
	c.Float(&r.Rate)
}

// row is a row of Rates.
type row struct {
	Rate
	Creator string // the user for whose share it counts; empty before clusterversion.LimitShares
}

// Fields is the stored form.
func (r *row) Fields(c *record.Codec) {
	r.Rate.Fields(c)
	if c.More(r.Creator != "") {
		c.String(&r.Creator)
	}
}

// Ref names a rate.
type Ref struct{ Service string }

// Fields is the stored form.
func (r *Ref) Fields(c *record.Codec) { c.String(&r.Service) }

func key(service string) []byte { return append([]byte{0}, service...) }

// RateRow returns the row of a service's sampling rate.
func RateRow(service string) state.NamedRow {
	return state.NamedRow{Table: Rates, Key: key(service), Noun: "the sampling rate of", Name: service}
}

func applySet(tx *state.Tx, cmd *command.Command, r Rate) ([]byte, error) {
	stored, exists, err := statetable.Read[row](tx, Rates, key(r.Service))
	if err != nil {
		return nil, err
	}

	stored.Rate = r
	if !exists && r.Service != "" {
		if tx.AtLeastVersion(clusterversion.LimitShares) {
			_, stored.Creator, _ = strings.Cut(cmd.Actor, ":")
		}
		if err := checkRoom(tx, stored.Creator); err != nil {
			return nil, err
		}
	}

	tx.Next()
	tx.Put(Rates, key(r.Service), record.Encode(&stored))
	tx.Note(state.Note{Kind: "telemetry", Name: []byte(r.Service), Action: "set_sampling"})
	return nil, nil
}

func checkRoom(tx *state.Tx, user string) error {
	count := countServices(tx)
	if count < api.MaxServices {
		return nil
	}

	holder := ""
	if tx.AtLeastVersion(clusterversion.LimitShares) {
		holdings, err := countByCreator(tx)
		if err != nil || share.Allows(limit.Max, int64(count), holdings[user], 1) {
			return err
		}
		holder = " (" + share.Measure(limit, holdings).String() + ")"
	}
	return errs.New(errs.Exhausted,
		"service: %d services have a sampling rate, which is the limit%s; delete one, or set the default rate", api.MaxServices, holder)
}

var limit = share.Limit{Max: api.MaxServices, Holders: share.User}

func countByCreator(r state.Reader) (map[string]int64, error) {
	holdings := map[string]int64{}
	err := statetable.Each(r, Rates, key("\x00"), nil, func(stored *row) { holdings[stored.Creator]++ })
	return holdings, err
}

// Usage returns who has created the rates of services.
func Usage(r state.Reader) (share.Usage, error) {
	holdings, err := countByCreator(r)
	return share.Measure(limit, holdings), err
}

func countServices(r state.Reader) int { return statetable.Count(r, Rates, key("\x00"), nil) }

func applyDelete(tx *state.Tx, r Ref) ([]byte, error) {
	if _, exists := tx.Get(Rates, key(r.Service)); !exists {
		return nil, nil
	}

	tx.Next()
	tx.Delete(Rates, key(r.Service))
	tx.Note(state.Note{Kind: "telemetry", Name: []byte(r.Service), Action: "delete_sampling"})
	return nil, nil
}

// Effective returns the rate of a service, or else the default rate, or else 1.
func Effective(r state.Reader, service string) (float64, error) {
	for _, name := range []string{service, ""} {
		if stored, ok := r.Get(Rates, key(name)); ok {
			found, err := record.Decode[row](stored)
			return found.Rate.Rate, err
		}
	}
	return 1, nil
}

// ScanServices calls fn for each service that has a rate of its own, by name.
func ScanServices(r state.Reader, fn func(*Rate)) error {
	return statetable.Each(r, Rates, key("\x00"), nil, func(stored *row) { fn(&stored.Rate) })
}
