// TLS and SASL from the directory that KLAR_TEST_LOGIN names (see ../../README.md). Without it, everything is plaintext.
package main

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"path/filepath"

	"github.com/IBM/sarama"
	"github.com/segmentio/kafka-go/sasl"
	"github.com/segmentio/kafka-go/sasl/plain"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

const user = "app"

// The password is empty if the client shows a certificate instead.
var tlsConfig, password = readLogin(os.Getenv("KLAR_TEST_LOGIN"))

func readLogin(dir string) (*tls.Config, string) {
	if dir == "" {
		return nil, ""
	}
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	if ca, err := os.ReadFile(filepath.Join(dir, "ca.pem")); err != nil || !config.RootCAs.AppendCertsFromPEM(ca) {
		panic("no CA in " + dir)
	}
	if password, err := os.ReadFile(filepath.Join(dir, "password")); err == nil {
		return config, string(password)
	}
	certificate, err := tls.LoadX509KeyPair(filepath.Join(dir, "client.pem"), filepath.Join(dir, "client.key"))
	if err != nil {
		panic(err)
	}
	config.Certificates = []tls.Certificate{certificate}
	return config, ""
}

func newFranzClient(options ...kgo.Opt) (*kgo.Client, error) {
	if tlsConfig != nil {
		options = append(options, kgo.DialTLSConfig(tlsConfig))
	}
	if password != "" {
		options = append(options, kgo.SASL(scram.Auth{User: user, Pass: password}.AsSha256Mechanism()))
	}
	return kgo.NewClient(options...)
}

// sarama and kafka-go need another library for SCRAM, so they use PLAIN.
func newSaramaConfig() *sarama.Config {
	config := sarama.NewConfig()
	config.Net.TLS.Enable, config.Net.TLS.Config = tlsConfig != nil, tlsConfig
	if password != "" {
		config.Net.SASL.Enable, config.Net.SASL.User, config.Net.SASL.Password = true, user, password
	}
	return config
}

func kafkaGoMechanism() sasl.Mechanism {
	if password == "" {
		return nil
	}
	return plain.Mechanism{Username: user, Password: password}
}
