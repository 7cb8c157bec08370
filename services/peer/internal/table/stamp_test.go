package table

import "testing"

// A node that stopped before replicating its first stamp renews it at the next start, so that an earlier
// copy of its data directory is detected as stale. The directory is valid whichever of the two stamps
// reaches the table.
func TestFirstStampIsRenewedOnce(t *testing.T) {
	first := Stamps{}.Renew(1)
	if !first.MayRenew(0) {
		t.Fatal("the first stamp stays, and a copy of the folder with it")
	}
	second := first.Renew(2)
	if second.MayRenew(0) || second.MayRenew(first.Current) {
		t.Fatal("a third stamp would forget the first, which may still come into the table")
	}
	if second.IsStale(0) || second.IsStale(first.Current) || second.IsStale(second.Current) {
		t.Fatal("a good folder looks old")
	}
	if !first.IsStale(second.Current) {
		t.Fatal("the copy does not look old")
	}
}
