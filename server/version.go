package server

import (
	"reflect"
	"runtime/debug"
	"strings"
)

// Release is the version number of this source. The SDKs and the Helm chart repeat it, and a release is tagged with it.
const Release = "0.7.0"

// unknownVersion shows that the linker has set no version.
const unknownVersion = "dev"

var version = unknownVersion

// Version returns the version of NekoQ. It is Release, followed by the commit if that is known. A git tag takes
// precedence, and so does the linker flag -X nekoq/server.version=VERSION.
func Version() string { return version }

func init() {
	if version != unknownVersion {
		return
	}
	version = "v" + Release
	if info, ok := debug.ReadBuildInfo(); ok {
		version = moduleVersion(info, strings.TrimSuffix(reflect.TypeFor[App]().PkgPath(), "/server"))
	}
}

// moduleVersion returns the version of the module at path, which is a dependency in an application that
// embeds LocalSwitch.
func moduleVersion(info *debug.BuildInfo, path string) string {
	for _, m := range append([]*debug.Module{&info.Main}, info.Deps...) {
		if m.Path != path {
			continue
		}
		if m.Replace != nil {
			m = m.Replace
		}
		// In a git checkout Go derives it from the tag or the commit, and adds +dirty for local changes.
		if commit, untagged := strings.CutPrefix(m.Version, "v0.0.0"); untagged {
			return "v" + Release + commit
		}
		if m.Version != "" && m.Version != "(devel)" {
			return m.Version
		}
	}
	if info.Main.Path != path {
		return "v" + Release
	}

	// Other version control systems may report only a revision.
	name, suffix := "v"+Release, ""
	for _, s := range info.Settings {
		switch {
		case s.Key == "vcs.revision":
			name += "-" + s.Value[:min(len(s.Value), 12)]
		case s.Key == "vcs.modified" && s.Value == "true":
			suffix = "+dirty"
		}
	}
	return name + suffix
}
