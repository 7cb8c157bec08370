package filevalue

import (
	"fmt"
	"strings"

	"nekoq/services/operation"
	"nekoq/warehouse/config/bind"
)

// BareNumbers says how each duration without a unit was read, with its file and line.
func (r *Reader) BareNumbers() []string { return r.bareNumbers.list() }

// IsBare reports whether a valid duration lacks a unit.
func IsBare(duration string) bool { return strings.TrimRight(duration, "0123456789.") != duration }

// NoteBareSeconds adds v to BareNumbers if it is a number, which counts seconds.
func (r *Reader) NoteBareSeconds(v bind.Value) {
	if d, err := operation.ParseDuration(v.Node.Text); err == nil && d != 0 && IsBare(v.Node.Text) {
		r.NoteBareNumber(v, "seconds", d.String())
	}
}

// NoteBareNumber adds v to BareNumbers. It counts the given unit, and amounts to duration.
func (r *Reader) NoteBareNumber(v bind.Value, unit, duration string) {
	r.bareNumbers.add(v, fmt.Sprintf("%.60s is read as %s (%s)", v.Node.Text, unit, duration))
}
