package server

import (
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
		"revision only":        {debug.BuildInfo{Main: debug.Module{Path: "nekoq", Version: "(devel)"}, Settings: vcs}, "dev-0123456789ab+dirty"},
		"no version control":   {debug.BuildInfo{Main: debug.Module{Path: "nekoq", Version: "(devel)"}}, "dev"},
		"embedded":             {debug.BuildInfo{Main: shop, Deps: replaced("v1.2.3"), Settings: vcs}, "v1.2.3"},
		"embedded from a path": {debug.BuildInfo{Main: shop, Deps: replaced("(devel)"), Settings: vcs}, "dev"},
	} {
		assert.Equal(t, c.want, moduleVersion(&c.info, "nekoq"), name)
	}
}
