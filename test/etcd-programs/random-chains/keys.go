package main

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	_ "crypto/md5"
	"crypto/rsa"
	_ "crypto/sha3"
	"encoding/hex"
	"math/big"
	"slices"
)

type key struct {
	info    *node // SubjectPublicKeyInfo
	private crypto.Signer
}

const pkcs1, nist = "1.2.840.113549.1.1.", "2.16.840.1.101.3.4."

var usualKeys, oddKeys []key

// The library's key generators ignore a seed, and refuse weak parameters.
func rsaKey(size, exponent int) key {
	one := big.NewInt(1)
	prime := func() *big.Int {
		for {
			digits := noise(size / 16)
			digits[0] |= 0xc0
			if p := new(big.Int).SetBytes(digits); p.ProbablyPrime(0) {
				return p
			}
		}
	}
	for {
		p, q := prime(), prime()
		order := new(big.Int).Mul(new(big.Int).Sub(p, one), new(big.Int).Sub(q, one))
		if d := new(big.Int).ModInverse(big.NewInt(int64(exponent)), order); d != nil {
			k := &rsa.PrivateKey{PublicKey: rsa.PublicKey{N: new(big.Int).Mul(p, q), E: exponent}, D: d, Primes: []*big.Int{p, q}}
			k.Precompute()
			return key{rsaInfo(seq(oid(pkcs1+"1"), null()), k.N, exponent), k}
		}
	}
}

func rsaInfo(algorithm *node, modulus *big.Int, exponent int) *node {
	return seq(algorithm, bitsAround(seq(integer(modulus), number(exponent))))
}

func bitsAround(n *node) *node { return &node{tag: 3, data: "\x00", children: []*node{n}} }

func ecInfo(curve string, point []byte) *node {
	return seq(seq(oid("1.2.840.10045.2.1"), oid(curve)), bits(point))
}

func ecKey(curve elliptic.Curve, name string) key {
	k := must(ecdsa.ParseRawPrivateKey(curve, append([]byte{0}, noise((curve.Params().BitSize-1)/8)...)))
	return key{ecInfo(name, must(k.PublicKey.Bytes())), k}
}

// explicitCurve spells out the parameters instead of naming the curve, as `openssl ecparam -param_enc explicit` does.
func explicitCurve(curve elliptic.Curve) *node {
	c := curve.Params()
	octets := func(n *big.Int) *node { return text(4, string(n.Bytes())) }
	return seq(number(1), seq(oid("1.2.840.10045.1.1"), integer(c.P)), seq(octets(new(big.Int).Sub(c.P, big.NewInt(3))), octets(c.B)),
		text(4, string(elliptic.Marshal(curve, c.Gx, c.Gy))), integer(c.N), number(1))
}

func makeKeys() {
	const secp256k1Point = "0479be667ef9dcbbac55a06295ce870b07029bfcdb2dce28d959f2815b16f81798" +
		"483ada7726a3c4655da4fbfc0e1108a8fd17b448a68554199c47d08ffb10d4b8"
	const p256 = "1.2.840.10045.3.1.7"
	r, e := rsaKey(1024, 65537), ecKey(elliptic.P256(), p256)
	usualKeys = []key{r, e, rsaKey(1152, 3)}
	for range 4 {
		k := ed25519.NewKeyFromSeed(noise(32))
		usualKeys = append(usualKeys, ecKey(elliptic.P256(), p256), key{seq(seq(oid("1.3.101.112")), bits(k[32:])), k})
	}
	modulus, point := r.private.(*rsa.PrivateKey).N, must(e.private.(*ecdsa.PrivateKey).PublicKey.Bytes())
	ofSize := func(size int) *big.Int { return new(big.Int).SetBit(modulus, size-1, 1) }
	oddKeys = []key{
		rsaKey(2048, 65537), rsaKey(1008, 65537), rsaKey(1024, 1), rsaKey(1024, 1<<31-1), rsaKey(1024, 1<<31+11),
		ecKey(elliptic.P224(), "1.3.132.0.33"), ecKey(elliptic.P384(), "1.3.132.0.34"), ecKey(elliptic.P521(), "1.3.132.0.35"),
		{rsaInfo(seq(oid(pkcs1+"1")), modulus, 65537), r.private},
		{rsaInfo(seq(oid(pkcs1+"10")), modulus, 65537), r.private},
		{rsaInfo(seq(oid("2.5.8.1.1"), null()), modulus, 65537), r.private},
		{ecInfo(p256, append([]byte{2 + point[64]&1}, point[1:33]...)), e.private}, // compressed
		{ecInfo(p256, append([]byte{6 + point[64]&1}, point[1:]...)), e.private},   // hybrid
		{seq(seq(oid("1.2.840.10045.2.1"), explicitCurve(elliptic.P256())), bits(point)), e.private},
		// The others make no valid signatures.
		{seq(seq(oid(nist+"3.17")), bits(noise(1312))), e.private}, // ML-DSA, which OpenSSL knows since 3.5
		{ecInfo(p256, []byte{0}), e.private},
		{ecInfo("1.3.132.0.10", must(hex.DecodeString(secp256k1Point))), e.private},
		{rsaInfo(r.info.children[0], modulus, 4), r.private},
		{rsaInfo(r.info.children[0], ofSize(8192), 3), r.private},
		{rsaInfo(r.info.children[0], ofSize(8193), 3), r.private},
		{seq(seq(oid("1.3.101.110")), bits(noise(32))), e.private},                                                     // X25519
		{seq(seq(oid("1.3.101.113")), bits(noise(57))), e.private},                                                     // Ed448
		{seq(seq(oid("1.2.840.10040.4.1"), seq(number(23), number(11), number(4))), bitsAround(number(8))), e.private}, // DSA
		{seq(seq(oid("1.2.840.10040.4.1")), bitsAround(number(8))), e.private},
	}
}

var digests = []struct {
	hash                  crypto.Hash
	name, withRSA, withEC string
}{
	{crypto.SHA256, nist + "2.1", pkcs1 + "11", "1.2.840.10045.4.3.2"},
	{crypto.SHA384, nist + "2.2", pkcs1 + "12", "1.2.840.10045.4.3.3"},
	{crypto.SHA512, nist + "2.3", pkcs1 + "13", "1.2.840.10045.4.3.4"},
	{crypto.SHA224, nist + "2.4", pkcs1 + "14", "1.2.840.10045.4.3.1"},
	{crypto.SHA1, "1.3.14.3.2.26", pkcs1 + "5", "1.2.840.10045.4.1"},
	{crypto.MD5, "1.2.840.113549.2.5", pkcs1 + "4", pkcs1 + "4"},
	{crypto.SHA3_256, nist + "2.8", nist + "3.14", nist + "3.10"},
}

// signer chooses a signature algorithm for the key.
func (k key) signer() (algorithm *node, sign func([]byte) []byte) {
	d := usually(pick(digests[:3]...), digests...)
	sum := func(message []byte) []byte {
		h := d.hash.New()
		h.Write(message)
		return h.Sum(nil)
	}
	switch private := k.private.(type) {
	case ed25519.PrivateKey:
		return seq(oid("1.3.101.112"), usually(nil, null())), func(m []byte) []byte { return ed25519.Sign(private, m) }
	case *ecdsa.PrivateKey:
		return seq(oid(d.withEC), usually(nil, null(), number(1))), func(m []byte) []byte { return must(private.Sign(nil, sum(m), d.hash)) }
	}
	private := k.private.(*rsa.PrivateKey)
	if chance(60) {
		return seq(oid(d.withRSA), usually(null(), nil, number(1))), func(m []byte) []byte {
			info := seq(seq(oid(d.name), null()), text(4, string(sum(m)))).encode()
			padded := slices.Concat([]byte{0, 1}, bytes.Repeat([]byte{255}, private.Size()-len(info)-3), []byte{0}, info)
			return new(big.Int).Exp(new(big.Int).SetBytes(padded), private.D, private.N).FillBytes(padded)
		}
	}
	salt := usually(d.hash.Size(), 20, 32, 33)
	name := func() *node { return seq(oid(d.name), usually(null(), nil, number(1))) }
	parameters := seq(nest(0xa0, name()), nest(0xa1, seq(oid(pkcs1+"8"), name())), nest(0xa2, number(salt)),
		usually(nil, nest(0xa3, number(pick(1, 2)))))
	return seq(oid(pkcs1+"10"), parameters), func(m []byte) []byte {
		// A key that is too small gives an empty signature.
		signature, _ := rsa.SignPSS(bytes.NewReader(noise(salt)), private, d.hash, sum(m), &rsa.PSSOptions{SaltLength: salt})
		return bytes.TrimLeft(signature, pick("", "\x00"))
	}
}
