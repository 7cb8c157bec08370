package configs

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestUnrelatedVariablesAreIgnored(t *testing.T) {
	for name := range strings.FieldsSeq(`VERSION HOME IMAGE TAG NAME NAMESPACE DIR HOST APP RELEASE JOB RUN LOCK LEASE FENCING_TOKEN
		SERVICE SERVICE_HOST SERVICE_PORT_HTTPS PORT PEERS_SERVICE_HOST HTTP_PORT PROD_EU_PORT_9310_TCP_ADDR _EU_PORT
		ENV_NEKOQ_NODE__DATA_DIR 1_ENV_NEKOQ_NODE__DATA_DIR 1_NAME`) {
		_, err := Load(Source{Environ: []string{EnvPrefix + name + "=x"}})
		assert.NoError(t, err, name)
	}
}

func TestMisspeltVariablesAreRejected(t *testing.T) {
	for name := range strings.FieldsSeq("DATA_DIR LOG_LEVEL ADVERTISE INSECUR HTTP_LISTN HTTP__PORT HTPP__LISTEN AUTH_ENABLED SECRET_KEY") {
		_, err := Load(Source{Environ: []string{EnvPrefix + name + "=x"}})
		assert.ErrorContains(t, err, "unknown setting "+EnvPrefix+name)
	}
}

func TestAuthEnabledNamesTheCommand(t *testing.T) {
	for _, source := range []Source{{Set: []string{"auth.enabled=true"}}, {Environ: []string{EnvPrefix + "AUTH_ENABLED=true"}}} {
		_, err := Load(source)
		assert.ErrorContains(t, err, "nekoq auth enable")
	}
}

func TestNoVariableOfASettingIsIgnored(t *testing.T) {
	for _, key := range Keys() {
		name := fieldsByKey[key].envName()
		for _, spelling := range []string{name, strings.ReplaceAll(name, "__", "_")} {
			_, ok := envKey(spelling)
			assert.True(t, ok, spelling)
		}
	}
}
