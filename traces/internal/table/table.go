// Package table is the replicated state of traces: the sampling rates. Spans and logs are not
// replicated. Only package traces imports it.
package table

import (
	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/traces/api"
)

// Rates maps 0, service → Rate. The empty service is the default.
const Rates state.TableID = 0x1c0

// The commands, with their payloads.
const (
	KindSet    command.Kind = 0x8000 // Rate
	KindDelete command.Kind = 0x8001 // Ref
)

// Register declares the table and the appliers.
func Register(reg *state.Registry) {
	reg.Table(Rates, "sampling_rates")
	reg.Handle(KindSet, "sampling_set", clusterversion.Traces, statetable.Decoded(applySet))
	reg.Handle(KindDelete, "sampling_delete", clusterversion.Traces, statetable.Decoded(applyDelete))
	reg.Audited(KindSet, KindDelete)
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

// Ref names a rate.
type Ref struct{ Service string }

// Fields is the stored form.
func (r *Ref) Fields(c *record.Codec) { c.String(&r.Service) }

func key(service string) []byte { return append([]byte{0}, service...) }

// RateRow returns the row of a service's sampling rate.
func RateRow(service string) state.NamedRow {
	return state.NamedRow{Table: Rates, Key: key(service), Noun: "the sampling rate of", Name: service}
}

func applySet(tx *state.Tx, r Rate) ([]byte, error) {
	if _, exists := tx.Get(Rates, key(r.Service)); !exists && r.Service != "" && countServices(tx) >= api.MaxServices {
		return nil, errs.New(errs.Exhausted,
			"service: %d services have a sampling rate, which is the limit; delete one, or set the default rate", api.MaxServices)
	}

	tx.Next()
	tx.Put(Rates, key(r.Service), record.Encode(&r))
	tx.Note(state.Note{Kind: "telemetry", Name: []byte(r.Service), Action: "set_sampling"})
	return nil, nil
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
			row, err := record.Decode[Rate](stored)
			return row.Rate, err
		}
	}
	return 1, nil
}

// ScanServices calls fn for each service that has a rate of its own, by name.
func ScanServices(r state.Reader, fn func(*Rate)) error {
	return statetable.Each(r, Rates, key("\x00"), nil, fn)
}
