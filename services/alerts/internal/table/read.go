package table

import (
	"math"

	"nekoq/internal/statetable"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
)

// list returns the first rows of a range of keys.
func list[T any, P record.Pointer[T]](r state.Reader, t state.TableID, start, end []byte, limit int) (rows []T, err error) {
	err = statetable.Scan[T, P](r, t, start, end, func(_ []byte, row T) bool {
		rows = append(rows, row)
		return len(rows) < limit
	})
	return rows, err
}

// GetRule returns a rule with its receiver, or not_found.
func GetRule(r state.Reader, name string) (*Rule, *Receiver, error) {
	rule, err := statetable.Get[Rule](r, Rules, []byte(name))
	if err != nil {
		return nil, nil, err
	}
	if rule == nil {
		return nil, nil, errs.New(errs.NotFound, "name: alert rule %q not found", name).With(errs.Detail{Field: "name", Value: name})
	}
	receiver, err := FindReceiver(r, rule.Receiver)
	return rule, receiver, err
}

// ListRules returns all rules, by name.
func ListRules(r state.Reader) ([]Rule, error) { return list[Rule](r, Rules, nil, nil, math.MaxInt) }

// FindReceiver returns a receiver, or nil if there is none.
func FindReceiver(r state.Reader, id uint64) (*Receiver, error) {
	return statetable.Get[Receiver](r, Receivers, ReceiverKey(id))
}

// ListReceivers returns all receivers.
func ListReceivers(r state.Reader) ([]Receiver, error) {
	return list[Receiver](r, Receivers, nil, nil, math.MaxInt)
}

// ListFiring returns the firing alerts of a rule, by target.
func ListFiring(r state.Reader, rule string) ([]Alert, error) {
	return list[Alert](r, Firing, firingKey(rule, ""), []byte(rule+"\x01"), math.MaxInt)
}

// CountFiring returns the number of firing alerts of a rule.
func CountFiring(r state.Reader, rule string) int {
	return statetable.Count(r, Firing, firingKey(rule, ""), []byte(rule+"\x01"))
}

// ListAlerts returns the rows of Firing or of Resolved.
func ListAlerts(r state.Reader, t state.TableID) ([]Alert, error) {
	return list[Alert](r, t, nil, nil, math.MaxInt)
}

// ListPending returns the oldest notifications of a receiver.
func ListPending(r state.Reader, receiver uint64, limit int) ([]Notification, error) {
	return list[Notification](r, Notifications, ReceiverKey(receiver), ReceiverKey(receiver+1), limit)
}

// CountPending returns the number of notifications of a receiver.
func CountPending(r state.Reader, receiver uint64) int {
	return statetable.Count(r, Notifications, ReceiverKey(receiver), ReceiverKey(receiver+1))
}

// IsPending reports whether a notification has yet to be delivered.
func IsPending(r state.Reader, receiver uint64, s Sequence) bool {
	_, ok := r.Get(Notifications, notificationKey(receiver, s))
	return ok
}

func getPending(r state.Reader, receiver uint64, s Sequence) (*Notification, error) {
	n, err := statetable.Get[Notification](r, Notifications, notificationKey(receiver, s))
	if err == nil && n == nil {
		return nil, errs.New(errs.NotFound, "notification %s is not pending", s)
	}
	return n, err
}
