package table_test

import (
	"testing"

	"nekoq/warehouse/areas/api"
	"nekoq/warehouse/areas/internal/table"
)

// The API declares the same limits that the appliers enforce.
func TestLimitsAgree(t *testing.T) {
	if api.Root != table.Root || api.MaxDepth != table.MaxDepth {
		t.Fatalf("the root is %q and %q, the depth %d and %d", api.Root, table.Root, api.MaxDepth, table.MaxDepth)
	}
}
