package configs

import (
	"reflect"
	"strings"
)

// Values of Setting.Origin.
const (
	FromDefault     = "default"
	FromFile        = "file"
	FromEnvironment = "environment"
	FromFlag        = "flag"
	// FromDerived marks a value that was computed from other settings, or set by a program that embeds the server.
	FromDerived = "derived"
)

// Setting describes the effective value of one key. Values are TOML literals, and secrets are hidden.
// Text is the key's documentation.
type Setting struct {
	Key, Value, Default string
	// Origin is the kind of layer that set the value. Source is the file's path, or the name of the variable or flag.
	Origin, Source string
	Live           bool // can change without a restart
	Text           string
}

// List returns all settings, in the order in which Print writes them.
func (l *Loaded) List() []Setting {
	defaults := &Loaded{Config: Default()}
	var out []Setting
	for _, f := range allFields {
		setting := Setting{Key: f.key, Value: l.displayValue(f), Default: defaults.displayValue(f), Live: f.live, Text: f.doc}
		setting.Origin, setting.Source = l.originOf(f)
		out = append(out, setting)
	}
	return out
}

// originOf splits the result of Origin into the kind of layer and its name.
func (l *Loaded) originOf(f *field) (kind, source string) {
	origin := l.Origin(f.key)
	if name, ok := strings.CutPrefix(origin, "file:"); ok {
		return FromFile, name
	}
	if name, ok := strings.CutPrefix(origin, "env:"); ok {
		return FromEnvironment, name
	}
	if !strings.HasPrefix(origin, originDefault) { // a default may be lowered for the memory limit
		return FromFlag, origin
	}

	value := reflect.ValueOf(&l.Config).Elem().FieldByIndex(f.index)
	defaults := Default()
	if !reflect.DeepEqual(value.Interface(), reflect.ValueOf(&defaults).Elem().FieldByIndex(f.index).Interface()) {
		return FromDerived, ""
	}
	return FromDefault, ""
}
