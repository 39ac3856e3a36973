package main

import (
	"net"
	"net/netip"
	"strings"
	"time"
)

const tagEmail, tagDNS, tagURI, tagIP = 0x81, 0x82, 0x86, 0x87

func distinguishedName(common string) *node {
	attribute := func(kind string, value *node) *node { return seq(oid(kind), value) }
	other := usually(text(19, "Acme"), text(19, pick("a*&b", "a_b", "a@b", "")), text(12, pick("é", "\xe9", "\xed\xa0\x80")),
		text(20, "\xe9"), text(22, pick("a@b", "\xe9")), text(18, pick("1 2", "a")), text(26, "a"), text(28, "\x00\x00\x00a"),
		text(30, pick("\x00a", "a", "\xff\xfe", "\xfd\xd0", "\xd8\x00")), bits(nil), seq())
	a, b := attribute(usually("2.5.4.10", "1.2.2147483647", "1.2.2147483648"), other), attribute("2.5.4.3", text(12, common))
	return usually(seq(nest(0x31, a), nest(0x31, b)), seq(nest(0x31, a, b)), seq(nest(0x31), nest(0x31, b)), seq())
}

// respell returns a name that OpenSSL considers equal, although its bytes differ.
func respell(name *node) *node {
	name = name.clone()
	for _, n := range name.descendants() {
		if n.tag == 12 {
			*n = *pick(text(19, n.data), text(12, strings.ToUpper(n.data)), text(12, n.data+" "))
		}
	}
	return name
}

func date(year string) *node {
	if odd() { // so close to now that the time of day and the time zone decide
		near := time.Now().Add(pick[time.Duration](-25, -1, 1, 25) * time.Hour)
		return text(23, near.In(time.FixedZone("", pick(0, 0, -7200, 7200))).Format("060102150405Z0700"))
	}
	year = usually(year, "1950", "2001", "2049", "2050", "9999", "0000")
	rest := usually("0102030405Z", "01020304Z", "0102030405+0100", "01020304-0530", "0102030405+0000", "0102030405",
		"0102030405.123Z", "0230030405Z", "0229030405Z", "0102240000Z", "0102030460Z", "0102030405+0160")
	if rest == "01020304Z" { // OpenSSL 3.0 parses it, but 3.5 doesn't
		excuse("time without seconds")
	}
	return pick(text(23, year[2:]+rest), text(24, year+rest))
}

func domain() string {
	return usually(pick("a.test", "a.test", "b.a.test", "test", "A.Test", "*.test", "*.a.test", "ba.test", "b-a.test", "other"),
		"", ".", "*", "a.test.", ".a.test", "a..test", "a*.test", "*a.test", "a b.test", "é.test", "a.test\x00", "-a.test", "10.0.0.1")
}

func mailbox() string {
	if odd() {
		excuse("quoted mailbox")
		return pick(`"a"@`, `\a@`, `"a@`) + domain()
	}
	return usually(pick("a@", "A@", "a.b+c@"), "", "@", ".a@", "a..b@", "a b@", "a@b@", "a,b@") + domain()
}

func address() string {
	a := pick("10.0.0.1", "10.0.0.1", "10.0.0.9", "10.1.2.3", "9.0.0.1", "127.0.0.1", "::1", "fd00::1")
	if odd() {
		excuse("IPv4 in IPv6 form")
		a = "::ffff:10.0.0.1"
	}
	return string(netip.MustParseAddr(a).AsSlice())
}

func subnet() string {
	base := net.IP(address())
	mask := net.CIDRMask(pick(0, 7, 8, 24, 8*len(base)), 8*len(base))
	if chance(15) {
		excuse("subnet with host bits")
	} else {
		base = base.Mask(mask)
	}
	return string(base) + string(usually(mask, noise(len(mask)), nil))
}

func uri() string {
	return usually(pick("spiffe://", "https://"), "", "//", "///", "urn:", "x:/", "://", "1x://", "a+b://", "a_b://", "HTTP://") +
		usually("", "u@", "u:p@", "u p@", "%zz@", "a@b@") +
		usually(domain(), "[::1]", "[fe80::1%25e]", "[::1", "[10.0.0.1]", "[x]", "a[b", "a%41", "a%c3%a9", "a{b}", "a_b") +
		usually("", ":1", ":", ":x", ":1:2") + usually("/ns/a", "", "/%20", "/%2", "/a b", "?%zz", "#%zz", "#a", "/\n", "?a:b")
}

func otherKindOfName() *node {
	return pick(nest(0xa0, oid("1.3.6.1.4.1.311.20.2.3"), nest(0xa0, text(12, "a@test"))), text(0x88, "\x2a\x03"),
		nest(0xa4, seq(nest(0x31, seq(oid("2.5.4.3"), text(12, "a"))))))
}

func alternativeName() *node {
	switch random.IntN(8) {
	case 0:
		return text(tagEmail, mailbox())
	case 1, 2:
		return text(tagURI, uri())
	case 3, 4:
		return text(tagIP, usually(address(), "", "12345"))
	case 5:
		return otherKindOfName()
	}
	return text(tagDNS, domain())
}

func subtree() *node {
	base := text(pick[byte](tagDNS, tagDNS, tagURI, tagEmail), pick("", "", ".")+pick("test", domain()))
	if chance(30) {
		base = text(tagIP, subnet())
	} else if chance(10) {
		base = text(tagEmail, mailbox())
	}
	return seq(usually(base, otherKindOfName()), usually(nil, text(0x80, "\x01"), text(0x81, "\x01")))
}

const anyPolicy = "2.5.29.32.0"

func policies() *node {
	qualifiers := usually(nil, seq(seq(oid("1.3.6.1.5.5.7.2.1"), text(22, "http://test"))), seq(null()))
	return seq(maybe(60, seq(oid("1.2.1"), qualifiers)), maybe(40, seq(oid("1.2.2"))), maybe(40, seq(oid(anyPolicy))),
		usually(nil, seq(oid("1.2.1")), seq(oid("2.25.329800735698586629295641978511506172918"))))
}

func mappedPolicy() *node {
	if odd() {
		excuse("mapping of anyPolicy")
		return oid(anyPolicy)
	}
	return oid(pick("1.2.1", "1.2.2", "1.2.3"))
}

func skipCount(tag byte) *node {
	if odd() {
		excuse("negative policy constraint")
		return text(tag, "\xff")
	}
	return text(tag, usually(pick("\x00", "\x00", "\x01", "\x02", "\x03"), "\x00\x01", "12345678", "123456789"))
}

func usage() *node {
	const prefix = "1.3.6.1.5.5.7.3."
	return oid(usually(pick(prefix+"1", prefix+"2", "2.5.29.37.0"), prefix+"3", "2.16.840.1.113730.4.1", "1.2.4294967296"))
}

func extensions(subject, issuer entity) *node {
	list := seq()
	add := func(percent int, name string, critical bool, value func() *node) {
		for again := chance(percent); again; again = odd() && chance(10) {
			flag := text(1, "\xff")
			if !critical {
				flag = nil
			}
			flag = usually(flag, nil, text(1, "\xff"), text(1, "\x00"), text(1, pick("\xff", "\x01")))
			list.children = append(list.children, seq(oid(name), flag, nest(4, value())))
		}
	}
	ifCA := func(yes, no int) int {
		if subject.isCA != odd() {
			return yes
		}
		return no
	}
	link := func() *node { return usually(text(tagURI, "http://test/ca"), otherKindOfName(), text(tagURI, "\xff")) }
	add(ifCA(100, 30), "2.5.29.19", chance(70), func() *node {
		return seq(maybe(ifCA(100, 0), text(1, usually("\xff", "\x01", "\x00"))),
			maybe(15, usually(number(random.IntN(4)), text(2, "\xff"), text(2, "12345678"), text(2, "123456789"))))
	})
	add(60, "2.5.29.15", chance(70), func() *node {
		return text(3, usually("\x01\x86", "\x07\x80", "\x00", "\x00\x00", "\x07\x00\x80", "\x00\x00\x40", "\x02\x07", "\x00\x04\x00", "\x01"))
	})
	add(ifCA(10, 60), "2.5.29.37", chance(10), func() *node { return several(0x30, usage) })
	add(ifCA(10, 95), "2.5.29.17", chance(10), func() *node {
		names := several(0x30, alternativeName)
		return seq(append(names.children, maybe(75, text(tagDNS, "a.test")))...)
	})
	add(ifCA(plan.constraints, 2), "2.5.29.30", chance(50), func() *node {
		permitted, excluded := several(0xa0, subtree), several(0xa1, subtree)
		return usually(pick(seq(permitted), seq(excluded), seq(permitted, excluded)), seq(), seq(excluded, permitted))
	})
	add(50, "2.5.29.14", false, func() *node { return text(4, usually(subject.keyID, "", "other")) })
	add(50, "2.5.29.35", false, func() *node {
		return seq(text(0x80, usually(issuer.keyID, "", "other")), maybe(20, text(0x82, "\x01")))
	})
	add(plan.policies, "2.5.29.32", chance(20), policies)
	add(plan.policies/3, "2.5.29.33", chance(50), func() *node { return several(0x30, func() *node { return seq(mappedPolicy(), mappedPolicy()) }) })
	add(plan.policies/2, "2.5.29.36", chance(50), func() *node { return seq(maybe(80, skipCount(0x80)), maybe(40, skipCount(0x81))) })
	add(plan.policies/4, "2.5.29.54", chance(50), func() *node { return skipCount(2) })
	add(10, "2.5.29.31", false, func() *node {
		return seq(seq(usually(nest(0xa0, several(0xa0, link)), nil, nest(0xa0, nest(0xa1, seq(oid("2.5.4.3"), text(12, "a")))))))
	})
	add(10, "1.3.6.1.5.5.7.1.1", false, func() *node { return seq(seq(oid("1.3.6.1.5.5.7.48.2"), link())) })
	// Go knows none of these; OpenSSL knows all but the first.
	add(10, usually(pick("1.2.3", "2.5.29.18", "2.16.840.1.113730.1.1", "1.3.6.1.5.5.7.1.14", "1.3.6.1.5.5.7.1.7"), "2.25.4294967296"),
		false, func() *node { return pick(null(), seq(), bits([]byte{0x40}), nil) })
	shuffle(list.children)
	return list
}
