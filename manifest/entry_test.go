package manifest

import (
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
)

func areaEntries(t *testing.T, names ...string) []*entry {
	var items []area
	for _, name := range names {
		items = append(items, area{Name: name})
	}
	entries, err := entriesOf(areaKind, reflect.ValueOf(items))
	require.NoError(t, err)
	return entries
}

func TestAFailureHasThePositionOfItsField(t *testing.T) {
	e := areaEntries(t, "us", "eu")[1]
	for want, cause := range map[string]error{
		"areas[1].parent":      errs.Invalid("parent", "?", "a name"),
		"areas[1].description": errs.New(errs.InvalidArgument, "description: too long"),
		"areas[1]":             errs.New(errs.Forbidden, "not for you: ask"),
	} {
		failure := errs.From(e.failure(cause))
		require.Equal(t, errs.CodeOf(cause), failure.Code)
		require.Equal(t, want, failure.Details[len(failure.Details)-1].Field)
	}
}

func TestAChainThatIsListedBackwardsTakesTwoRounds(t *testing.T) {
	entries := areaEntries(t, "d", "c", "b", "a")
	next := len(entries) - 1
	var attempts string
	err := inAnyOrder(t.Context(), entries, func(e *entry) error {
		attempts += e.name
		if e.index != next {
			return errs.New(errs.NotFound, "no parent")
		}
		next--
		return nil
	})
	require.NoError(t, err)
	require.Equal(t, "dcba"+"bcd", attempts)
}

func TestTheCauseIsReportedAndNotWhatFollowsFromIt(t *testing.T) {
	err := inAnyOrder(t.Context(), areaEntries(t, "child", "parent", "sibling"), func(e *entry) error {
		if e.name == "parent" {
			return errs.New(errs.InvalidArgument, "invalid")
		}
		return errs.New(errs.NotFound, "no parent")
	})
	require.ErrorContains(t, err, `areas "parent": invalid`)
}
