package statetable

import (
	"fmt"
	"strings"
	"time"

	"nekoq/services/state"
)

// Reach is the highest value of a counter that a restore knows, with the newest state that has it.
type Reach struct {
	Value uint64
	State state.Reader
	Time  time.Time // of State
}

// Furthest reads a counter in the restored state, and in all later ones. A restore hook must resume from the result.
func Furthest(restored state.Reader, r *state.Restoration, read func(state.Reader) (uint64, error)) (Reach, error) {
	value, err := read(restored)
	if err != nil {
		return Reach{}, err
	}
	furthest := Reach{Value: value, State: restored, Time: r.Taken}

	for _, view := range r.LaterStates() {
		later := Reach{State: view, Time: time.Unix(0, view.Time())}
		if later.Value, err = read(view); err != nil {
			return Reach{}, err
		}
		if later.passes(furthest) {
			furthest = later
		}
	}
	return furthest, nil
}

func (r Reach) passes(other Reach) bool {
	if r.Value == other.Value {
		return r.Time.After(other.Time)
	}
	return r.Value > other.Value
}

// Abridge lists the first names, for the warning of a restore hook.
func Abridge(names []string) string {
	const maxNames = 20
	if len(names) <= maxNames {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s, and %d more", strings.Join(names[:maxNames], ", "), len(names)-maxNames)
}
