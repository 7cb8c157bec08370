package operation

import (
	"encoding/json"
	"errors"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// Duration is a time.Duration that is text in every protocol, such as "1m30s". A request may also give
// it in the other forms of ParseDuration, or as a JSON number of seconds.
type Duration time.Duration

func (d Duration) String() string { return time.Duration(d).String() }

// MarshalText implements encoding.TextMarshaler.
func (d Duration) MarshalText() ([]byte, error) { return []byte(d.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *Duration) UnmarshalText(text []byte) error {
	v, err := ParseDuration(string(text))
	if err == nil {
		*d = Duration(v)
	}
	return err
}

// UnmarshalJSON implements json.Unmarshaler.
func (d *Duration) UnmarshalJSON(b []byte) error {
	var value any
	if err := json.Unmarshal(b, &value); err != nil {
		return errInvalidDuration
	}

	switch v := value.(type) {
	case nil:
		return nil
	case string:
		return d.UnmarshalText([]byte(v))
	case float64:
		return d.UnmarshalText(strconv.AppendFloat(nil, v, 'f', -1, 64))
	}
	return &json.UnmarshalTypeError{Value: "this value", Type: reflect.TypeFor[string]()}
}

var (
	errInvalidDuration = errors.New("a duration such as 30s")
	plainSeconds       = regexp.MustCompile(`^[-+]?([0-9]+(\.[0-9]*)?|\.[0-9]+)$`)
	leadingDays        = regexp.MustCompile(`^([-+]?)([0-9]+(?:\.[0-9]*)?|\.[0-9]+)d([0-9.].*)?$`)
)

// ParseDuration accepts what time.ParseDuration does, plain seconds ("30", "0.5"), and days of
// 24 hours in front of the other units ("7d", "1d12h").
func ParseDuration(text string) (time.Duration, error) {
	d, err := time.ParseDuration(text)
	if err != nil && plainSeconds.MatchString(text) {
		d, err = time.ParseDuration(text + "s")
	}
	if err == nil {
		return d, nil
	}

	parts := leadingDays.FindStringSubmatch(text)
	if parts == nil {
		return 0, errInvalidDuration
	}
	sign, days, rest := parts[1], parts[2], parts[3]
	d, err = time.ParseDuration(sign + strings.Repeat(days+"h", 24) + rest) // time.ParseDuration sums exactly and reports overflow
	if err != nil {
		return 0, errInvalidDuration
	}
	return d, nil
}
