package server

import (
	"os"
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestModuleVersion(t *testing.T) {
	vcs := []debug.BuildSetting{{Key: "vcs.revision", Value: "0123456789abcdef"}, {Key: "vcs.modified", Value: "true"}}
	shop := debug.Module{Path: "example.com/shop", Version: "v9.0.0"}
	replaced := func(version string) []*debug.Module {
		return []*debug.Module{{Path: "nekoq", Version: "v0.0.0", Replace: &debug.Module{Path: "elsewhere", Version: version}}}
	}

	for name, c := range map[string]struct {
		info debug.BuildInfo
		want string
	}{
		"tag":                  {debug.BuildInfo{Main: debug.Module{Path: "nekoq", Version: "v1.2.3+dirty"}, Settings: vcs}, "v1.2.3+dirty"},
		"no tag":               {debug.BuildInfo{Main: debug.Module{Path: "nekoq", Version: "v0.0.0-20260102030405-0123456789ab"}}, "v" + Release + "-20260102030405-0123456789ab"},
		"revision only":        {debug.BuildInfo{Main: debug.Module{Path: "nekoq", Version: "(devel)"}, Settings: vcs}, "v" + Release + "-0123456789ab+dirty"},
		"no version control":   {debug.BuildInfo{Main: debug.Module{Path: "nekoq", Version: "(devel)"}}, "v" + Release},
		"embedded":             {debug.BuildInfo{Main: shop, Deps: replaced("v1.2.3"), Settings: vcs}, "v1.2.3"},
		"embedded from a path": {debug.BuildInfo{Main: shop, Deps: replaced("(devel)"), Settings: vcs}, "v" + Release},
	} {
		assert.Equal(t, c.want, moduleVersion(&c.info, "nekoq"), name)
	}
}

func TestPackagesHaveTheVersionOfTheSource(t *testing.T) {
	for _, file := range []string{
		"client/python/setup.py", "client/python/src/nekoq/_version.py", "package.json", "client/typescript/package.json",
		"client/typescript/package-lock.json", "client/typescript/finish-build.mjs", "client/typescript/src/version.ts",
	} {
		text, err := os.ReadFile("../" + file)
		assert.NoError(t, err)
		assert.Contains(t, string(text), `"`+Release+`"`, file)
	}
}
