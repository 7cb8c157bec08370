package syntax

import (
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"nekoq/services/errs"
)

// PrefixFlag lets a list command accept --prefix, for consistency with other commands. The flag has no
// effect, because the argument is always a prefix.
func PrefixFlag(cmd *cobra.Command) {
	cmd.Flags().Bool("prefix", true, "accepted for consistency; the argument is always a prefix")
	_ = cmd.Flags().MarkHidden("prefix") // the flag exists
}

// Alias gives a flag another spelling.
func Alias(flags *pflag.FlagSet, name, alias string) {
	flags.Lookup(name).Usage += " (alias --" + alias + ")"

	normalize := flags.GetNormalizeFunc()
	flags.SetNormalizeFunc(func(flags *pflag.FlagSet, given string) pflag.NormalizedName {
		if given == alias {
			given = name
		}
		return normalize(flags, given)
	})
}

// IfChanged returns value, the variable of a flag, or nil if the flag was not given. An update keeps the
// fields that are nil.
func IfChanged[T any](flags *pflag.FlagSet, name string, value *T) *T {
	if flags.Changed(name) {
		return value
	}
	return nil
}

// Keep sets value, the variable of a flag, to what the server has stored, unless the flag was given.
func Keep[T any](flags *pflag.FlagSet, name string, value *T, stored T) {
	if !flags.Changed(name) {
		*value = stored
	}
}

// AnyChanged reports whether at least one of the flags was given.
func AnyChanged(flags *pflag.FlagSet, names ...string) bool {
	return slices.ContainsFunc(names, flags.Changed)
}

// OrNone returns the values of a repeatable flag, or none for a single "", which clears the list. Beside other
// values "" stays, to be rejected: it is then probably an unset shell variable, such as that of a deny rule.
func OrNone(values []string) []string {
	if slices.Equal(values, []string{""}) {
		return nil
	}
	return values
}

// RejectEmpty rejects an empty value of the flags, which narrow a selection. It is usually an unset shell variable,
// and would widen the selection. forAll tells how to select all.
func RejectEmpty(flags *pflag.FlagSet, forAll string, names ...string) error {
	for _, name := range names {
		value := flags.Lookup(name).Value
		isEmpty := value.String() == ""
		if list, isList := value.(pflag.SliceValue); isList {
			isEmpty = len(list.GetSlice()) == 0 || slices.Contains(list.GetSlice(), "")
		}

		if flags.Changed(name) && isEmpty {
			return errs.Invalid("--"+name, "", "a value that is not empty; "+forAll)
		}
	}
	return nil
}

// NameList is a flag that holds comma-separated names. "" is an empty list.
type NameList []string

func (n *NameList) Type() string { return "names" }

func (n *NameList) String() string { return strings.Join(*n, ",") }

func (n *NameList) Set(text string) error {
	*n = nil
	if text != "" {
		*n = strings.Split(text, ",")
	}
	return nil
}

// Labels is a repeatable flag such as role=web,zone=a.
type Labels map[string]string

func (l *Labels) Type() string { return "NAME=VALUE" }

func (l *Labels) String() string { return "" }

func (l *Labels) Set(text string) error {
	if *l == nil {
		*l = Labels{}
	}
	for pair := range strings.SplitSeq(text, ",") {
		name, value, ok := strings.Cut(pair, "=")
		if !ok || name == "" {
			return errors.New("want NAME=VALUE, or several separated by commas")
		}
		if prev, exists := (*l)[name]; exists && prev != value {
			return fmt.Errorf("the label %s already has the value %q; it can have only one", name, prev)
		}
		(*l)[name] = value
	}
	return nil
}

// Plugins is a repeatable flag such as redis=./redis.py. It holds the absolute paths of programs.
type Plugins map[string]string

func (p *Plugins) Type() string { return "NAME=PATH" }

func (p *Plugins) String() string { return "" }

func (p *Plugins) Set(text string) (err error) {
	name, path, _ := strings.Cut(text, "=")
	if name == "" || path == "" {
		return errors.New("want NAME=PATH, such as redis=./redis.py")
	}
	if _, exists := (*p)[name]; exists {
		return fmt.Errorf("the plug-in %s is given twice", name)
	}

	if path, err = filepath.Abs(path); err == nil {
		_, err = exec.LookPath(path)
	}
	if err != nil {
		return fmt.Errorf("want the path of an executable file: %w", err)
	}
	if *p == nil {
		*p = Plugins{}
	}
	(*p)[name] = path
	return nil
}

// ParseTime parses an RFC 3339 time, a UTC date, or an age such as 2h. It returns the zero time for "".
// flag names the value in errors.
func ParseTime(flag, text string) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	if ago, err := ParseDuration(text); err == nil {
		return time.Now().Add(-ago), nil
	}
	for _, layout := range []string{time.RFC3339, time.DateOnly} {
		if t, err := time.Parse(layout, text); err == nil {
			return t, nil
		}
	}
	return time.Time{}, errs.Invalid(flag, text,
		"a time such as 2026-12-24T18:00:00Z, a UTC date such as 2026-12-24, or a duration ago such as 2h")
}

// IfRevisionFlag defines --if-revision. The returned function returns the revision, or nil if the flag is not set.
func IfRevisionFlag(cmd *cobra.Command, usage string) func() *uint64 {
	rev := cmd.Flags().Uint64("if-revision", 0, usage)
	return func() *uint64 { return IfChanged(cmd.Flags(), "if-revision", rev) }
}
