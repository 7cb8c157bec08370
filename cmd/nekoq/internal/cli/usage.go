package cli

import (
	"strings"
	"sync"

	"github.com/spf13/cobra"
)

// optionalValue is what pflag prints after every switch. It would make --force look as if it needed an argument.
const optionalValue = "[=true|false]"

// addUsageFuncs runs once, because cobra keeps the functions of all templates in one map without a lock.
var addUsageFuncs = sync.OnceFunc(func() {
	cobra.AddTemplateFunc("plainSwitches", func(usages string) string {
		return strings.ReplaceAll(usages, optionalValue, strings.Repeat(" ", len(optionalValue)))
	})
})

// showPlainSwitches makes the help of all commands list a switch by its name alone.
func showPlainSwitches(root *cobra.Command) {
	addUsageFuncs()
	root.SetUsageTemplate(strings.ReplaceAll(root.UsageTemplate(), ".FlagUsages", ".FlagUsages | plainSwitches"))
}
