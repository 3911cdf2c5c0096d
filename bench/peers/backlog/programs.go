package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/warmlog/warmlog/bench/peers/internal/cloudvolume"
	"github.com/warmlog/warmlog/internal/testing/testproc"
)

// programs are the paths of all that a run starts. Those of systems that are not measured are empty.
type programs struct {
	Volume, Warmlog                   string
	KafkaClassPath, RocketMQClassPath string
}

// buildPrograms builds the Go programs into a directory, and lets Maven download the Java libraries. A run cannot do
// that, because it has no network.
func buildPrograms(ctx context.Context, checkout, dir string, systems []system) (p programs, err error) {
	if p.Volume, err = cloudvolume.Build(dir); err != nil {
		return programs{}, err
	}
	for _, s := range systems {
		switch s {
		case warmlog, warmlog3:
			p.Warmlog = filepath.Join(dir, "warmlog")
			err = testproc.BuildFrom(checkout, testproc.Tool, p.Warmlog)
		case kafka:
			p.KafkaClassPath, err = classPath(ctx, filepath.Join(checkout, "bench/peers/backlog/pom.xml"), dir)
		case rocketMQ:
			p.RocketMQClassPath, err = classPath(ctx, filepath.Join(checkout, "tests/interop/java/pom.xml"), dir)
		case jetStream: // its server is part of this program
		}
		if err != nil {
			return programs{}, fmt.Errorf("prepare %s, or omit it from -systems: %w", s, err)
		}
	}
	return p, nil
}

// classPath returns the libraries of a Maven project.
func classPath(ctx context.Context, pom, dir string) (string, error) {
	file := filepath.Join(dir, "classpath")
	err := execute(ctx, "mvn", "-q", "-B", "-f", pom, "dependency:build-classpath", "-Dmdep.outputFile="+file)
	if err != nil {
		return "", err
	}
	path, err := os.ReadFile(file)
	return string(path), err
}

// execute runs a program to its end. An error includes the output.
func execute(ctx context.Context, program string, args ...string) error {
	if out, err := exec.CommandContext(ctx, program, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", program, err, out)
	}
	return nil
}
