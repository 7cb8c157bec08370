package sdk_test

import (
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/test/harness"
)

func TestClientPortAsEndpoint(t *testing.T) {
	t.Parallel()
	c := harness.StartLocalSwitch(t, bin)
	c.MustNekoq("kv", "put", "greeting", "hello")

	const inPython = `import nekoq; print(nekoq.Client().kv.get("greeting").text)`
	const inTypeScript = `
import { Client } from "nekoq";
const client = new Client();
console.log(String((await client.kv.get("greeting")).value));
await client.close();
`
	for _, cmd := range []*exec.Cmd{python(t, "-c", inPython), node(t, "node", "--input-type=module", "-e", inTypeScript)} {
		cmd.Env = append(cmd.Env, "NEKOQ_URL=", "NEKOQ_ENDPOINTS="+c.Nodes[0].Native)
		require.Equal(t, "hello\n", output(t, cmd))
	}
}
