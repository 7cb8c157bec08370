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
	if second.MayRenew(0) || second.MayRenew(first.Present) {
		t.Fatal("a third stamp would forget the first, which may still come into the table")
	}
	if second.Lack(0) || second.Lack(first.Present) || second.Lack(second.Present) {
		t.Fatal("a good folder looks old")
	}
	if !first.Lack(second.Present) {
		t.Fatal("the copy does not look old")
	}
}
