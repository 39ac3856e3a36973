// Command random-chains generates signed certificate chains, and prints Go's verdicts for test/transport/tls/compare_chains.cc.
// Each seed gives one line, with these fields between tabs:
//
//	the seed
//	the server's host name
//	the trusted certificates, in base64 with spaces between them
//	the sent certificates, likewise
//	the verdict on a client that sends them: "ok" or the error
//	the verdict on a server
//	the unrealistic features for which Holdfast may refuse the chain
package main

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

var random *rand.Rand

// The probabilities for the current chain, in percent. Most chains have few defects, so that one doesn't hide another.
var plan struct{ oddities, mutations, constraints, policies int }
var excuses []string

func excuse(feature string)   { excuses = append(excuses, feature) }
func chance(percent int) bool { return random.IntN(100) < percent }
func odd() bool               { return chance(plan.oddities) }
func pick[T any](from ...T) T { return from[random.IntN(len(from))] }
func shuffle[T any](s []T)    { random.Shuffle(len(s), func(i, j int) { s[i], s[j] = s[j], s[i] }) }

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func usually[T any](usual T, others ...T) T {
	if odd() {
		return pick(others...)
	}
	return usual
}

func maybe(percent int, n *node) *node {
	if chance(percent) {
		return n
	}
	return nil
}

func several(tag byte, element func() *node) *node {
	list := nest(tag)
	for range usually(1+random.IntN(3), 0, 8) {
		list.children = append(list.children, element())
	}
	return list
}

func noise(size int) []byte {
	out := make([]byte, size)
	for i := range out {
		out[i] = byte(random.Uint32())
	}
	return out
}

type entity struct {
	name  *node
	key   key
	keyID string
	isCA  bool
}

func newEntity(name string, isCA bool) entity {
	e := entity{distinguishedName(name), usually(pick(usualKeys...), oddKeys...), string(noise(4)), isCA}
	if chance(plan.mutations / 8) {
		e.name.mutate()
	}
	return e
}

func issue(subject, issuer entity) []byte {
	algorithm, sign := usually(issuer.key, issuer.key, pick(usualKeys...)).signer()
	version, list := usually(2, 0, 0, 1, 3), nest(0xa3, extensions(subject, issuer))
	if version < 2 && chance(70) {
		list = nil
	} else if version < 2 {
		excuse("extensions before version 3")
	}
	versionField := nest(0xa0, number(version))
	if version == 0 {
		versionField = maybe(20, versionField)
	}
	serial := text(2, usually("\x01", "\x00", "\x80", "\x00\x80", strings.Repeat("1", 30))+string(noise(usually(4, 0))))
	issuerName := usually(issuer.name.clone(), respell(issuer.name))
	innerAlgorithm := algorithm
	if odd() {
		innerAlgorithm, _ = issuer.key.signer()
	}
	signed := seq(versionField, serial, innerAlgorithm, issuerName, seq(date("2020"), date("2049")), subject.name.clone(),
		subject.key.info.clone(), usually(nil, text(0x81, "\x00a"), text(0x82, "\x00b")), list)
	for chance(plan.mutations) {
		pick(signed, signed, seq(list)).mutate()
	}
	der := signed.encode()
	envelope := &node{tag: 0x30, data: string(der), children: []*node{algorithm, bits(sign(der))}}
	if chance(plan.mutations / 16) {
		envelope.mutate()
	}
	return envelope.encode()
}

func generate() (trusted, sent [][]byte) {
	plan.oddities, plan.mutations = pick(0, 1, 1, 2, 4), pick(0, 0, 30)
	plan.constraints, plan.policies = pick(0, 5, 60), pick(0, 10, 95)
	path := []entity{newEntity("root", true)}
	trusted = append(trusted, issue(path[0], path[0]))
	for left := usually(pick(0, 0, 0, 1, 1, 2, 3), 11); left >= 0; left-- {
		name := fmt.Sprint("level ", left)
		if left == 0 { // Go never takes the common name for a host name
			name = pick(name, "a.test")
		}
		issuer, subject := path[len(path)-1], newEntity(name, left > 0)
		if chance(8) { // a new key for the same name, or the same entity again
			subject.name, subject.key = issuer.name, pick(subject.key, subject.key, issuer.key)
		}
		path, sent = append(path, subject), slices.Insert(sent, 0, issue(subject, issuer))
	}
	for chance(25) {
		pool, stranger := pick(&trusted, &sent), newEntity("stranger", true)
		switch random.IntN(5) {
		case 0: // renewed or cross-signed, perhaps in a cycle
			*pool = append(*pool, issue(pick(path...), pick(path...)))
		case 1:
			stranger.name, stranger.key = pick(stranger.name, pick(path...).name), pick(stranger.key, pick(oddKeys...))
			*pool = append(*pool, issue(stranger, stranger))
		case 2:
			sent = append(sent, pick(trusted...))
		case 3:
			trusted[0] = pick(sent...)
		case 4:
			*pool = (*pool)[:max(1, len(*pool)-1)]
		}
	}
	if len(path) > 2 && random.IntN(500) == 0 { // more issuers of one name than a search tries
		plan.oddities, plan.mutations = 0, 0
		for range 130 {
			namesake := newEntity("", true)
			namesake.name = path[1].name
			sent = append(sent, issue(namesake, newEntity("stranger", true)))
		}
	}
	if len(sent) > len(path)+2 {
		excuse("many certificates")
	}
	shuffle(trusted)
	shuffle(sent[1:])
	return trusted, sent
}

// verify applies the checks of a handshake in crypto/tls.
func verify(trusted, sent [][]byte, usage x509.ExtKeyUsage, host string) error {
	roots, intermediates := x509.NewCertPool(), x509.NewCertPool()
	for _, der := range trusted {
		if root, err := x509.ParseCertificate(der); err == nil {
			roots.AddCert(root)
		}
	}
	var leaf *x509.Certificate
	hasNames := map[string]bool{} // by subject and key
	for _, der := range sent {
		parsed, err := x509.ParseCertificate(der)
		if err != nil {
			return err
		}
		if k, ok := parsed.PublicKey.(*rsa.PublicKey); ok && k.N.BitLen() > 8192 {
			return errors.New("RSA key too large")
		}
		id := string(parsed.RawSubject) + string(parsed.RawSubjectPublicKeyInfo)
		has := slices.ContainsFunc(parsed.Extensions, func(e pkix.Extension) bool { return e.Id.String() == "2.5.29.17" })
		if had, seen := hasNames[id]; seen && had != has {
			excuse("one entity with and without alternative names")
		}
		hasNames[id] = has
		if leaf == nil {
			leaf = parsed
		} else {
			intermediates.AddCert(parsed)
		}
	}
	switch k := leaf.PublicKey.(type) {
	case *ecdsa.PublicKey, ed25519.PublicKey:
	case *rsa.PublicKey: // any other error means that the key can't sign a handshake
		if err := rsa.VerifyPKCS1v15(k, crypto.SHA256, make([]byte, 32), nil); err != rsa.ErrVerification {
			return err
		}
	default:
		return errors.New("unsupported key")
	}
	_, err := leaf.Verify(x509.VerifyOptions{Roots: roots, Intermediates: intermediates, DNSName: host, KeyUsages: []x509.ExtKeyUsage{usage}})
	return err
}

func verdict(err error) string {
	if err == nil {
		return "ok"
	}
	return fmt.Sprintf("%+q", err)
}

func encodeAll(certificates [][]byte) string {
	var words []string
	for _, der := range certificates {
		words = append(words, base64.StdEncoding.EncodeToString(der))
	}
	return strings.Join(words, " ")
}

func main() {
	seeds := flag.String("seeds", "1..10", "the first and the last seed")
	flag.Parse()
	var first, last uint64
	must(fmt.Sscanf(*seeds, "%d..%d", &first, &last))
	random = rand.New(rand.NewPCG(0, 0))
	makeKeys()
	for seed := first; seed <= last; seed++ {
		random, excuses = rand.New(rand.NewPCG(seed, 1)), nil
		trusted, sent := generate()
		host := pick("a.test", "a.test", pick("A.test.", "b.a.test", "a_b.test", "-a.test", "a+b.test", "*.test.", "test", "10.0.0.1", "fd00::1"))
		ofClient := verify(trusted, sent, x509.ExtKeyUsageClientAuth, "")
		ofServer := verify(trusted, sent, x509.ExtKeyUsageServerAuth, host)
		slices.Sort(excuses)
		fmt.Printf("%d\t%s\t%s\t%s\t%s\t%s\t%s\n", seed, host, encodeAll(trusted), encodeAll(sent),
			verdict(ofClient), verdict(ofServer), strings.Join(slices.Compact(excuses), ", "))
	}
}
