package scheduling_test

import (
	"testing"

	"nekoq/services/testkit/leaks"
)

func TestMain(m *testing.M) { leaks.Main(m) }
