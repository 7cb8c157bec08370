package table

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"nekoq/internal/clusterversion"
	"nekoq/internal/share"
	"nekoq/internal/statetable"
	"nekoq/services/alerts/api"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/state"
)

// Holdings is the number of rows that each user has of one limit. Without authentication, all are anonymous.
type Holdings struct {
	limit  int64
	used   int64
	byUser map[string]int64
}

func newHoldings(limit int64) *Holdings { return &Holdings{limit: limit, byUser: map[string]int64{}} }

func (h *Holdings) add(user string) {
	h.used++
	h.byUser[cmp.Or(user, auth.Anonymous)]++
}

func (h *Holdings) allows(user string) bool {
	return share.Allows(h.limit, h.used, h.byUser[cmp.Or(user, auth.Anonymous)], 1)
}

// Usage names the largest holders.
func (h *Holdings) Usage() share.Usage {
	return share.Measure(share.Limit{Max: h.limit, Holders: share.User}, h.byUser)
}

// CountRules counts the rules by their owners.
func CountRules(r state.Reader) (*Holdings, error) {
	rules, err := ListRules(r)
	if err != nil {
		return nil, err
	}

	holdings := newHoldings(api.MaxRules)
	for i := range rules {
		receiver, err := FindReceiver(r, rules[i].Receiver)
		if err != nil {
			return nil, err
		}
		holdings.add(receiver.Owner.User)
	}
	return holdings, nil
}

// CountReceivers counts the receivers by their owners.
func CountReceivers(r state.Reader) (*Holdings, error) {
	holdings := newHoldings(maxReceivers)
	err := statetable.Each(r, Receivers, nil, nil, func(receiver *Receiver) { holdings.add(receiver.Owner.User) })
	return holdings, err
}

// CountSilences counts the silences that have not expired, by the users who set them.
func CountSilences(r state.Reader, now time.Time) (*Holdings, error) {
	holdings := newHoldings(api.MaxSilences)
	err := statetable.Each(r, Silences, nil, nil, func(s *Silence) {
		if s.Ends.After(now) {
			holdings.add(userOf(s.Actor))
		}
	})
	return holdings, err
}

func userOf(actor string) string {
	_, user, _ := strings.Cut(actor, ":")
	return user
}

// checkShare is called at a limit, and reports whether a user is still served. If not, holder continues the error.
// Before clusterversion.LimitShares nobody is, and the error keeps its text.
func checkShare(tx *state.Tx, user string, count func(state.Reader) (*Holdings, error)) (served bool, holder string, err error) {
	if !tx.AtLeastVersion(clusterversion.LimitShares) {
		return false, "", nil
	}

	holdings, err := count(tx)
	if err != nil {
		return false, "", err
	}
	return holdings.allows(user), " (" + holdings.Usage().String() + ")", nil
}

func checkRuleRoom(tx *state.Tx, name, user string) error {
	if statetable.Count(tx, Rules, nil, nil) < api.MaxRules {
		return nil
	}

	served, holder, err := checkShare(tx, user, CountRules)
	if served || err != nil {
		return err
	}
	return errs.New(errs.Exhausted,
		"name: the limit of %d alert rules is reached%s; delete one, or watch all targets with one rule", api.MaxRules, holder).
		With(errs.Detail{Field: "name", Value: name, Limit: strconv.Itoa(api.MaxRules)})
}

func checkReceiverRoom(tx *state.Tx, user string) error {
	if statetable.Count(tx, Receivers, nil, nil) < maxReceivers {
		return nil
	}

	served, holder, err := checkShare(tx, user, CountReceivers)
	if served || err != nil {
		return err
	}
	return errs.New(errs.Exhausted,
		"the limit of %d destinations is reached%s, because changed or deleted rules have pending notifications; "+
			"fix their endpoints, or wait for alerts.retry_for", maxReceivers, holder).With(errs.Detail{Limit: strconv.Itoa(maxReceivers)})
}

// checkSilenceRoom is for a new silence in a full table, where the expired rows are about to be deleted.
func checkSilenceRoom(tx *state.Tx, name, actor string, expired int) error {
	if expired > 0 && !tx.AtLeastVersion(clusterversion.LimitShares) {
		return nil
	}

	count := func(r state.Reader) (*Holdings, error) { return CountSilences(r, time.Unix(0, tx.Time())) }
	served, holder, err := checkShare(tx, userOf(actor), count)
	if served || err != nil {
		return err
	}
	return errs.New(errs.Exhausted, "name: the limit of %d silences is reached%s; delete one, or match more with *", api.MaxSilences, holder).
		With(errs.Detail{Field: "name", Value: name, Limit: strconv.Itoa(api.MaxSilences)})
}
