package endpoints

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestFamiliesAlternate(t *testing.T) {
	for records, want := range map[string]string{
		"::1 ::2 ::3 10.0.0.1 10.0.0.2":           "[::1 10.0.0.1 ::2 10.0.0.2 ::3]",
		"::ffff:10.0.0.1 ::1 ::2 10.0.0.1":        "[10.0.0.1 ::1 ::2]",
		"10.0.0.2 10.0.0.1 10.0.0.3 fe80::1%eth0": "[10.0.0.2 fe80::1%eth0 10.0.0.1 10.0.0.3]",
	} {
		var ips []netip.Addr
		for ip := range strings.FieldsSeq(records) {
			ips = append(ips, netip.MustParseAddr(ip))
		}
		require.Equal(t, want, fmt.Sprint(alternateFamilies(ips)))
	}
}
