// Checks files with the libraries of the tools that read them.
//
//	ecosystem dashboard FILE   validates a dashboard against Grafana's schema
//	ecosystem lua SCRIPT       runs a script in Argo CD's Lua interpreter, and prints the status that it returns
package main

import (
	"fmt"
	"log"
	"os"

	"github.com/grafana/grafana-foundation-sdk/go/cog"
	"github.com/grafana/grafana-foundation-sdk/go/dashboard"
	"github.com/grafana/grafana-foundation-sdk/go/prometheus"
	"github.com/grafana/grafana-foundation-sdk/go/stat"
	"github.com/grafana/grafana-foundation-sdk/go/table"
	"github.com/grafana/grafana-foundation-sdk/go/timeseries"
	lua "github.com/yuin/gopher-lua"
)

func validate(path string) error {
	runtime := cog.NewRuntime()
	runtime.RegisterPanelcfgVariant(stat.VariantConfig())
	runtime.RegisterPanelcfgVariant(table.VariantConfig())
	runtime.RegisterPanelcfgVariant(timeseries.VariantConfig())
	runtime.RegisterDataqueryVariant(prometheus.VariantConfig())
	content, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	var parsed dashboard.Dashboard
	// On success the SDK returns an empty list of errors, which is not nil.
	if err := parsed.UnmarshalJSONStrict(content); err != nil && err.Error() != "" {
		return err
	}
	return parsed.Validate()
}

func health(script string) error {
	// Argo CD does not load the string library by default.
	state := lua.NewState(lua.Options{SkipOpenLibs: true})
	defer state.Close()
	lua.OpenBase(state)
	if err := state.DoString(script); err != nil {
		return err
	}
	fmt.Print(state.GetField(state.Get(-1), "status"))
	return nil
}

func main() {
	commands := map[string]func(string) error{"dashboard": validate, "lua": health}
	if len(os.Args) != 3 || commands[os.Args[1]] == nil {
		log.Fatal("usage: ecosystem dashboard FILE | lua SCRIPT")
	}
	if err := commands[os.Args[1]](os.Args[2]); err != nil {
		log.Fatal(err)
	}
}
