package table

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/testkit/meter"
)

// setLimits defines the job "export" with named limits.
func setLimits(m *meter.Machine, definition string, limits ...string) error {
	rules := rulesOf(func(r *Rules) { r.Limits = append([]string{LimitOfAll, TargetLimitPrefix + "q"}, limits...) })
	job := Definition{Area: "default", Name: "export", Definition: []byte(definition), Rules: rules}
	result, _ := m.Try(KindSet, record.Encode(&Set{Jobs: []Definition{job}}))
	return result.Err
}

func deleteLimit(m *meter.Machine, name string) error {
	result, _ := m.Try(KindDeleteLimit, record.Encode(&Named{name}))
	return result.Err
}

func TestAJobNamesOnlyLimitsThatExist(t *testing.T) {
	m := meter.Open(t, register, LimitUses)
	m.Upgrade()
	m.Apply(KindSetLimit, record.Encode(&Limit{Name: "database"}))

	err := setLimits(m, "v1", "database", "databse")
	require.Equal(t, errs.NotFound, errs.CodeOf(err))
	require.ErrorContains(t, err, `"databse"`)
	require.NoError(t, setLimits(m, "v1", "database"))
}

func TestALimitInUseCannotBeDeleted(t *testing.T) {
	m := meter.Open(t, register, LimitUses)
	m.Upgrade()
	for _, name := range []string{"a", "b", LimitOfAll, TargetLimitPrefix + "q"} {
		m.Apply(KindSetLimit, record.Encode(&Limit{Name: name}))
	}
	require.NoError(t, setLimits(m, "v1", "a", "b"))

	err := deleteLimit(m, "a")
	require.Equal(t, errs.Conflict, errs.CodeOf(err))
	require.ErrorContains(t, err, "default/export")
	require.NoError(t, deleteLimit(m, LimitOfAll), "no job needs it")
	require.NoError(t, deleteLimit(m, TargetLimitPrefix+"q"), "no job needs it")

	require.NoError(t, setLimits(m, "v2", "b"))
	require.NoError(t, deleteLimit(m, "a"), "the job has dropped it")

	m.Apply(KindSet, record.Encode(&Set{Delete: []Deletion{{Area: "default", Name: "export"}}}))
	require.NoError(t, deleteLimit(m, "b"), "the job is deleted")
}

func TestLimitsOfAJobFromAnEarlierVersion(t *testing.T) {
	m := meter.Open(t, register, LimitUses)
	m.Apply(KindSetLimit, record.Encode(&Limit{Name: "database"}))
	require.NoError(t, setLimits(m, "v1", "database", "missing"))
	require.Zero(t, m.Rows(LimitUses), "older nodes do not write them")
	m.Upgrade()

	require.Equal(t, errs.Conflict, errs.CodeOf(deleteLimit(m, "database")))
	require.Equal(t, errs.NotFound, errs.CodeOf(deleteLimit(m, "missing")))

	require.NoError(t, setLimits(m, "v1", "database", "missing"), "unchanged")
	require.NoError(t, setLimits(m, "v2", "database", "missing"), "another field has changed")
	require.Equal(t, errs.NotFound, errs.CodeOf(setLimits(m, "v3", "missing", "new")))
}
