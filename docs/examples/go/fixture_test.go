package orders

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestFixtureALostResponseWritesNoDuplicate(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	klar := newCluster(t)
	klar.ctl("topics", "create", "orders")
	rule := klar.ctl("inject", "--api=Produce", "--drop-response", "--times=1")[0]["injection"]

	if err := Write(ctx, klar.Bootstrap, "orders", "bike-17", "2 bikes"); err != nil {
		t.Fatal(err)
	}

	klar.ctl("wait", "hit", fmt.Sprint(rule))
	if records := klar.ctl("consume", "orders"); len(records) != 1 || records[0]["value"] != "2 bikes" {
		t.Fatalf("the topic has %v", records)
	}
}

// cluster is a fixture to copy into your project. Every test has its own, so t.Parallel is safe.
type cluster struct {
	Bootstrap string
	Registry  string
	DataDir   string `json:"data_dir"`
	t         *testing.T
}

// newCluster takes options of `klar serve`, such as "--brokers=1" or "--start=shop.toml".
func newCluster(t *testing.T, options ...string) *cluster {
	t.Helper()
	serve := klarCommand("serve", "--ephemeral", "--port=0", "--durability=memory", "--registry=0", "--exit-on-stdin-close", "--record")
	serve.Args = append(serve.Args, options...)
	var log bytes.Buffer
	serve.Stderr = &log
	// klar stops when this pipe closes, which also happens if the test is killed.
	stdin, err := serve.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	stdout, err := serve.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := serve.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = stdin.Close()
		if err := serve.Wait(); err != nil {
			t.Errorf("klar serve: %v\n%s", err, &log)
		}
	})
	c := &cluster{t: t}
	if err := json.NewDecoder(stdout).Decode(c); err != nil {
		t.Fatalf("klar did not start: %v", err)
	}
	t.Cleanup(c.reportFailure)
	return c
}

// ctl runs `klar ctl --json` and returns the objects that it prints.
func (c *cluster) ctl(args ...string) (objects []map[string]any) {
	c.t.Helper()
	output, err := c.ctlCommand(append([]string{"--json"}, args...)...).Output()
	if err != nil {
		c.t.Fatalf("klar ctl %q: %v\n%s", args, err, output)
	}
	decoder := json.NewDecoder(bytes.NewReader(output))
	decoder.UseNumber()
	for decoder.More() {
		var object map[string]any
		if err := decoder.Decode(&object); err != nil {
			c.t.Fatal(err)
		}
		objects = append(objects, object)
	}
	return objects
}

func (c *cluster) reportFailure() {
	if !c.t.Failed() {
		return
	}

	summary, _ := c.ctlCommand("summary").CombinedOutput()
	c.t.Logf("What happened:\n%s", summary)

	name := regexp.MustCompile(`\W`).ReplaceAllString(c.t.Name(), "_")
	file := filepath.Join("klar-recordings", fmt.Sprintf("%.100s-%.8s.klar", name, rand.Text()))
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		c.t.Fatal(err)
	}
	c.ctl("recording", "save", file, "--title="+c.t.Name())
	c.t.Logf("In the package's directory, open the recording with: klar --replay %s", file)
}

func (c *cluster) ctlCommand(args ...string) *exec.Cmd {
	return klarCommand(append([]string{"ctl", "--data-dir=" + c.DataDir}, args...)...)
}

func klarCommand(args ...string) *exec.Cmd {
	program := os.Getenv("KLAR_BIN")
	if program == "" {
		program = "klar"
	}
	command := exec.Command(program, args...)
	// klar would read these variables as broker settings.
	command.Env = slices.DeleteFunc(os.Environ(), func(variable string) bool {
		return strings.HasPrefix(variable, "KAFKA_") || strings.HasPrefix(variable, "CLUSTER_ID=")
	})
	return command
}
