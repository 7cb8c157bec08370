package table

import (
	"cmp"
	"fmt"
	"time"

	"nekoq/hosts/api"
	"nekoq/internal/statetable"
	"nekoq/services/record"
	"nekoq/services/state"
)

// Pin is a row of AppPins: what one host runs in place of the app's completed release.
type Pin struct {
	Enrolment uint64 // Host.Revision; the pin does not apply to a later host of the same name
	Release   uint64 // 0 for none
	Step      uint64
	Held      bool // the host has missed a rollout, and has yet to catch up

	// Since clusterversion.AgentProtocol.
	Moved   time.Time // when the host was given the step, if that is one that can fail and be undone
	Kept    uint64    // see KeptRelease
	Trial   bool      // the held host is trying the app's completed release
	Failure string    // why that trial failed
}

// Fields is the stored form.
func (p *Pin) Fields(c *record.Codec) {
	c.Uint(&p.Enrolment)
	c.Uint(&p.Release)
	c.Uint(&p.Step)
	c.Bool(&p.Held)
	if c.More(!p.Moved.IsZero() || p.Kept != 0 || p.Failure != "") {
		c.Time(&p.Moved)
		c.Uint(&p.Kept)
		c.Bool(&p.Trial)
		c.String(&p.Failure)
	}
}

// GetPin returns the pin under a host's name, nil for none. It may be that of an earlier enrolment.
func GetPin(r state.Reader, app, host string) (*Pin, error) {
	return statetable.Get[Pin](r, AppPins, pairKey(app, host))
}

// FindPin returns the pin of a host, nil for none.
func FindPin(r state.Reader, app string, host HostID) (*Pin, error) {
	pin, err := GetPin(r, app, host.Name)
	if pin == nil || pin.Enrolment != host.Enrolment {
		return nil, err
	}
	return pin, err
}

// ScanPins calls fn for each pin of an app.
func ScanPins(r state.Reader, app string, fn func(host string, pin *Pin)) error {
	start, end := ownedRange(app)
	return statetable.Scan(r, AppPins, start, end, func(key []byte, pin Pin) bool {
		fn(string(key[len(app)+1:]), &pin)
		return true
	})
}

// KeptRelease returns the completed release that a host ran when it missed a rollout, and to which it returns
// after a failure. It is 0 if that is the app's current one, was pruned or no longer selects the host.
func KeptRelease(r state.Reader, app *App, name string, pin *Pin) uint64 {
	number := pin.Kept
	if number == 0 && pin.Held {
		number = pin.Release // held before clusterversion.AgentProtocol
	}
	if number == 0 || number == app.Current {
		return 0
	}

	release, err := GetRelease(r, app.Key, number)
	if err != nil || release.State != api.ReleaseCompleted {
		return 0
	}
	if host, err := GetHost(r, name); err != nil || !api.HasLabels(host.Labels, release.Selector) {
		return 0
	}
	return number
}

func putPin(tx *state.Tx, app *App, host string, pin *Pin) {
	tx.Put(AppPins, pairKey(app.Key, host), record.Encode(pin))
}

// deletePins deletes the pins of an app that match, or all if match is nil.
func deletePins(tx *state.Tx, app *App, match func(*Pin) bool) error {
	return ScanPins(tx, app.Key, func(host string, pin *Pin) {
		if match == nil || match(pin) {
			tx.Delete(AppPins, pairKey(app.Key, host))
		}
	})
}

// repin replaces the pins of hosts. next gets an empty pin for a host without one, and Kept is up to date.
func repin(tx *state.Tx, app *App, hosts []HostID, next func(host string, old *Pin) Pin) error {
	for _, host := range hosts {
		old, err := FindPin(tx, app.Key, host)
		if err != nil {
			return err
		}
		old = cmp.Or(old, &Pin{})
		old.Kept = KeptRelease(tx, app, host.Name, old)

		pin := next(host.Name, old)
		pin.Enrolment = host.Enrolment
		putPin(tx, app, host.Name, &pin)
		WakeAgent(tx, host.Name)
	}
	return nil
}

// moveHosts gives hosts the step of the rollout.
func moveHosts(tx *state.Tx, app *App, hosts []HostID) error {
	return repin(tx, app, hosts, func(_ string, old *Pin) Pin {
		pin := Pin{Release: app.Rollout.Release, Step: app.Rollout.Step}
		if !upgraded(tx) {
			return pin
		}

		pin.Kept = old.Kept
		pin.Failure = old.Failure
		if app.Reverting() {
			pin.Release = cmp.Or(old.Kept, app.Current)
		} else if app.Rollout.Kind != RolloutRollback {
			pin.Moved = txTime(tx)
		}
		return pin
	})
}

// heldPin returns the pin that keeps a host where it is when the rollout completes.
func heldPin(tx *state.Tx, app *App, host HostID) (*Pin, error) {
	pin, err := FindPin(tx, app.Key, host)
	if err != nil {
		return nil, err
	}
	if pin == nil {
		pin = &Pin{Enrolment: host.Enrolment, Release: app.Current, Step: app.Step}
		if app.Stopped {
			pin.Release = 0
		}
	}

	if upgraded(tx) && pin.Release != 0 {
		pin.Kept = cmp.Or(KeptRelease(tx, app, host.Name, pin), app.Current)
		pin.Trial = false
		if pin.Release == app.Fallback {
			pin.Kept = app.Fallback
		}
		if !app.Reverting() || pin.Release != pin.Kept {
			pin.Failure = "" // it gets another trial
		}
	}
	pin.Held = true
	return pin, nil
}

// catchUp applies a step for held hosts.
func catchUp(tx *state.Tx, app *App, p *Advance) error {
	err := repin(tx, app, p.Hosts, func(host string, old *Pin) Pin {
		switch p.Action {
		case AdvanceBeginTrial:
			return Pin{Release: app.Current, Step: tx.Next(), Held: true, Moved: txTime(tx), Kept: old.Kept, Trial: true}
		case AdvancePassTrial:
			return Pin{Release: old.Release, Step: old.Step}
		}

		noteApp(tx, app, "fail", fmt.Sprintf("release %d on host %s", app.Current, host))
		if old.Kept == 0 { // there is nothing better to return to, so the host keeps trying
			return Pin{Release: app.Current, Step: tx.Next()}
		}
		return Pin{Release: old.Kept, Step: tx.Next(), Held: true, Kept: old.Kept, Failure: p.Reason}
	})
	if err != nil {
		return err
	}
	return refreshHeld(tx, app)
}

func unhold(tx *state.Tx, app *App, hosts []HostID) error {
	for _, host := range hosts {
		tx.Delete(AppPins, pairKey(app.Key, host.Name))
		WakeAgent(tx, host.Name)
	}
	return refreshHeld(tx, app)
}

func refreshHeld(tx *state.Tx, app *App) error {
	app.Held = false
	return ScanPins(tx, app.Key, func(_ string, pin *Pin) { app.Held = app.Held || pin.Held })
}
