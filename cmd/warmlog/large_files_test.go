package main

import (
	"strings"
	"testing"
)

func TestFlagsRefuseAnEndlessFile(t *testing.T) {
	const endless = "/dev/zero"
	serve := "serve --dir " + t.TempDir() + " --listen 127.0.0.1:0 --ha 127.0.0.1:0 --name-service= "
	for _, command := range []string{
		serve + "--config FILE",
		serve + "--secret-file FILE",
		serve + "--other-secret-file FILE",
		serve + "--admin-file FILE",
		serve + "--tls-cert FILE --tls-key FILE --tls-ca FILE",
		serve + "--listen-cert FILE --listen-key FILE",
		serve + "--broker-id 1 --lease etcd://127.0.0.1:1 --lease-user-file FILE",
		serve + "--broker-id 1 --lease etcd://127.0.0.1:1 --lease-ca FILE",
		"status --node 127.0.0.1:1 --secret-file FILE",
		"status --broker 127.0.0.1:1 --admin-file FILE",
		"status --broker 127.0.0.1:1 --tls-ca FILE",
	} {
		_, errOut, code := tool(t, strings.Fields(strings.ReplaceAll(command, "FILE", endless))...)
		if code == exitGood || !strings.Contains(errOut, endless+" has more than") {
			t.Errorf("%s: exit %d, %s", command, code, errOut)
		}
	}
}
