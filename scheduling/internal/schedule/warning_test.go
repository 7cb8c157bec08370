package schedule

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestQuartzGetsAWarningOnceItsYearsHavePassed(t *testing.T) {
	const quartz = "0 0 2 ? * 6L 2027"
	assert.Empty(t, PastYearsWarning(quartz, "", at(t, "2027-12-31T01:00:00Z"), "en"))
	assert.Contains(t, PastYearsWarning(quartz, "", at(t, "2027-12-31T02:00:00Z"), "en"), "change its year")
}
