package accesstable

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"nekoq/services/access/policy"
)

func TestEtcdPermissionsReadBackAsTheSameKeys(t *testing.T) {
	for keys, want := range map[[2]string]string{
		{"app/", "app0"}: `app/*`, {"a", "m"}: `a..m`, {"\x00", "\x00"}: `*`, {"a b", ""}: `"a b"`, {"b\xff", ""}: `"b\xff"`,
		{"one*", ""}: `"one*..one*\x00"`, {"a..z", ""}: `"a..z..a..z\x00"` + OnlyInEtcd, {"x", "\x00"}: `"x.."` + OnlyInEtcd,
	} {
		role := Role{Permissions: []Permission{{Right: Read, Key: []byte(keys[0]), End: []byte(keys[1])}}}
		assert.Equal(t, []string{"allow read key/" + want}, role.PermissionRules())
	}
	_, err := policy.Parse("", "allow read key/a..z"+OnlyInEtcd)
	assert.Error(t, err)
}
