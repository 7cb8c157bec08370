package configs

import (
	"maps"
	"reflect"
)

// TakeOver computes the result of a configuration reload. It returns a copy of l with next's values for
// the settings that can change at run time, which have the tag live:"true". applied lists those changes
// as "key = value", and restart lists the changed keys that need a restart.
func (l *Loaded) TakeOver(next *Loaded) (out *Loaded, applied, restart []string) {
	out = &Loaded{Config: l.Config, origins: map[string]string{}}
	maps.Copy(out.origins, l.origins)

	current, desired := reflect.ValueOf(&out.Config).Elem(), reflect.ValueOf(next.Config)
	for _, f := range allFields {
		old, value := current.FieldByIndex(f.index), desired.FieldByIndex(f.index)
		if f.live {
			out.origins[f.key] = next.Origin(f.key)
		}

		switch {
		case reflect.DeepEqual(old.Interface(), value.Interface()):
		case f.live:
			old.Set(value)
			applied = append(applied, f.key+" = "+tomlLiteral(value))
		default:
			restart = append(restart, f.key)
		}
	}

	return out, applied, restart
}
