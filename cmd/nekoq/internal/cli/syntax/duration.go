package syntax

import (
	"errors"
	"strconv"
	"time"

	"github.com/spf13/pflag"

	"nekoq/services/operation"
)

// ParseDuration parses a duration such as 30s or 7d. It requires a unit, because a bare number could also be meant
// as milliseconds, a year or a Unix time.
func ParseDuration(text string) (time.Duration, error) {
	_, notNumber := strconv.ParseFloat(text, 64)
	isBare := notNumber == nil

	d, err := operation.ParseDuration(text)
	if err != nil || (isBare && d != 0) {
		return 0, errors.New("want a duration with a unit, such as 30s, 1h30m or 7d")
	}
	return d, nil
}

// DurationFlag defines a flag for a duration, with its current value as the default. pflag's own type has no days.
func DurationFlag[D time.Duration | operation.Duration](f *pflag.FlagSet, d *D, name, usage string) {
	flag := f.VarPF(durationValue[D]{d}, name, "", usage)
	if *d == 0 {
		flag.DefValue = "0" // the help would show "0s" as a default
	}
}

// DurationVar is DurationFlag with the default as an argument.
func DurationVar(f *pflag.FlagSet, d *time.Duration, name string, value time.Duration, usage string) {
	*d = value
	DurationFlag(f, d, name, usage)
}

type durationValue[D time.Duration | operation.Duration] struct{ d *D }

func (v durationValue[D]) Type() string { return "duration" }

func (v durationValue[D]) String() string { return time.Duration(*v.d).String() }

func (v durationValue[D]) Set(text string) error {
	d, err := ParseDuration(text)
	if err == nil {
		*v.d = D(d)
	}
	return err
}
