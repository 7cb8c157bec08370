package server

import (
	"reflect"
	"runtime/debug"
	"strings"
)

// Version is the version of NekoQ. It comes from the build information, unless the linker sets it with
// -X nekoq/server.Version=VERSION.
var Version = unknownVersion

const unknownVersion = "dev"

func init() {
	if info, ok := debug.ReadBuildInfo(); ok && Version == unknownVersion {
		Version = moduleVersion(info, strings.TrimSuffix(reflect.TypeFor[App]().PkgPath(), "/server"))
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
		if m.Version != "" && m.Version != "(devel)" {
			return m.Version
		}
	}
	if info.Main.Path != path {
		return unknownVersion
	}

	// Other version control systems may report only a revision.
	version, suffix := unknownVersion, ""
	for _, s := range info.Settings {
		switch {
		case s.Key == "vcs.revision":
			version += "-" + s.Value[:min(len(s.Value), 12)]
		case s.Key == "vcs.modified" && s.Value == "true":
			suffix = "+dirty"
		}
	}
	return version + suffix
}
