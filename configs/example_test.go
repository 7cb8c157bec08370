package configs_test

import (
	"fmt"
	"log"

	"nekoq/configs"
)

// The environment overrides the defaults, and Set overrides the environment.
func ExampleLoad() {
	cfg, err := configs.Load(configs.Source{
		Environ: []string{"NEKOQ_HTTP__LISTEN=127.0.0.1:8080", "NEKOQ_SERVICES__TRACES=false"},
		Set:     []string{"http.listen=127.0.0.1:9090"},
	})
	if err != nil {
		log.Fatal(err)
	}

	fmt.Println("HTTP:", cfg.HTTP.Listen)
	fmt.Println("traces:", cfg.Services.Traces)
	fmt.Println("client port:", cfg.Native.Listen)
	// Output:
	// HTTP: 127.0.0.1:9090
	// traces: false
	// client port: 127.0.0.1:9313
}
