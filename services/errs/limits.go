package errs

import (
	"strconv"
	"time"
)

// Limits collects one error for each configuration value that is out of range.
type Limits []error

// Number adds an error unless low <= v <= high. unit, which may be empty, is appended to the range in the message.
func (l *Limits) Number(field string, v, low, high int64, unit string) {
	if unit != "" {
		unit = " " + unit
	}
	l.Want(v >= low && v <= high, field, v, strconv.FormatInt(low, 10)+" to "+strconv.FormatInt(high, 10)+unit)
}

// Time adds an error unless low <= v <= high.
func (l *Limits) Time(field string, v, low, high time.Duration) {
	l.Want(v >= low && v <= high, field, v, low.String()+" to "+high.String())
}

// Want adds an Invalid error unless ok is true.
func (l *Limits) Want(ok bool, field string, value any, limit string) {
	if !ok {
		*l = append(*l, Invalid(field, value, limit))
	}
}
