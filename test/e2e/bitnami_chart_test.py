"""Gives the chart the values, parent charts and releases of Bitnami's etcd chart. Helm and the control plane are real; no pod runs."""
import json
import os
import pathlib
import re
import shlex
import shutil
import subprocess
import tempfile
import unittest

import yaml

import harness
import kubernetes_release
import network
from cluster_harness import harness_wait
from reference_etcd import ROOT
from control_plane import ControlPlane

KUBERNETES = kubernetes_release.PROGRAMS
HELM = ROOT / "build/helm/bin/helm"
CHART = ROOT / "contrib/helm/holdfast"
OLD_CHART = ROOT / "test/e2e/charts/etcd"
TABLE = yaml.safe_load((CHART / "bitnami.yaml").read_text())
STATEFUL_SETS = "/apis/apps/v1/namespaces/default/statefulsets"
CLIENT_CA = "auth.client.secureTransport=true,auth.client.existingSecret=s,auth.client.caFilename=ca"
OPENSHIFT = "--api-versions=security.openshift.io/v1"
ADAPT = "global.compatibility.openshift.adaptSecurityContext"


def setUpModule():
    harness.require(HELM.exists() and (KUBERNETES / "kube-apiserver").exists(), "no helm: micromamba is not installed")
    network.enter()


def template(values, *flags, chart=CHART):
    return subprocess.run([HELM, "template", "db", chart, f"--set={values}", *flags], capture_output=True, text=True)


def render(values, *flags, chart=CHART):
    """Returns the last object of each kind, and the pod's spec."""
    result = template(values, *flags, chart=chart)
    assert result.returncode == 0, result.stderr
    objects = {each["kind"]: each for each in yaml.safe_load_all(result.stdout) if each}
    return objects, objects["StatefulSet"]["spec"]["template"]["spec"]


def leaves(schema, path=()):
    if schema is True or "properties" not in schema:
        return {".".join(path): schema}
    return {name: leaf for key, inner in schema["properties"].items() for name, leaf in leaves(inner, (*path, key)).items()}


def make_parent(test, subchart, name):
    parent = pathlib.Path(test.enterContext(tempfile.TemporaryDirectory()))
    shutil.copytree(subchart, parent / "charts" / name)
    (parent / "templates").mkdir()
    (parent / "Chart.yaml").write_text(json.dumps(
        {"apiVersion": "v2", "name": "app", "version": "1.0.0", "dependencies": [{"name": name, "version": "*", "alias": "etcd"}]}))
    return parent


class Values(unittest.TestCase):
    def test_the_table_judges_all_that_the_schema_lets_through(self):
        schema = leaves(json.loads((CHART / "values.schema.json").read_text()))
        self.assertLessEqual({path for path, leaf in schema.items() if leaf is True}, set(TABLE))
        rows = {path for path, row in TABLE.items() if row.get("allow") != ".*" and "deny" not in row}
        error = template(",".join(f"{path}=7" for path in rows) + ",auth.rbac.create=false").stderr
        self.assertEqual(set(re.findall(r"(?m)^  (\S+): \w", error)), rows, error)

    def test_refusals_name_the_replacement(self):
        for value, advice in {"disasterRecovery.enabled=true": "backup.url", "auth.rbac.enabled=false": "auth.rbac.create=false",
                              "image.repository=bitnamilegacy/etcd": "Holdfast's image", "image.tag=3.5.25-r1": "Holdfast's image",
                              "extraEnvVars[0].name=ETCD_ROOT_PASSWORD": "auth.rbac", "auth.token.ttl=1h": "auth.token.type",
                              CLIENT_CA: "enableAuthentication=true", "resourcesPreset=micro": "resources.limits",
                              "global.defaultStorageClass=fast": "persistence.storageClass=fast", "extraEnvVars[0].name=ETCD_NAME": "in use",
                              "extraVolumes[0].name=members": "in use", "extraVolumeMounts[0].mountPath=/var/lib/etcd": "in use",
                              "podLabels.a=x{{ .Release.Name }}": "its result", "persistence.existingClaim=c": "data-db-holdfast-0"}.items():
            self.assertIn(advice, template(value).stderr, value)

    def test_values_that_rely_on_bitnamis_pod_are_refused(self):
        variable = "extraEnvVars[0].name=ETCD_{},extraEnvVars[0].value={}".format
        sidecar = "sidecars[0].name=s,sidecars[0].volumeMounts[0].name={}".format
        pod_name = variable("LOG_OUTPUTS", "$(MY_POD_NAME)")
        for refused, advice, accepted in (
                (variable("LISTEN_METRICS_URLS", "http://0.0.0.0:9379"), "port 2381",
                 variable("LISTEN_METRICS_URLS", r"http://0.0.0.0:9379\,http://0.0.0.0:2381")),
                (pod_name, "$(ETCD_NAME)", "extraEnvVars[0].name=MY_POD_NAME," + pod_name.replace("[0]", "[1]")),
                (sidecar("etcd-client-certs"), "extraVolumes", sidecar("data")),
                ('podAnnotations.a=x{{ template "etcd.fullname" . }}', "its result", 'podAnnotations.a=x{{ with secret "a" }}')):
            self.assertIn(advice, template(refused).stderr)
            render(accepted)

    def test_harmless_defaults_change_nothing(self):
        fixed = "auth.client.secureTransport=false,auth.rbac.existingSecret=s,auth.peer.issuerRef.name=i"
        self.assertEqual(render(fixed), render(
            f"{fixed},disasterRecovery.enabled=false,disasterRecovery.pvc.size=2Gi,containerPorts.peer=2380,configuration=,"
            "auth.rbac.existingSecretPasswordKey=,auth.rbac.allowNoneAuthentication=false,autoCompactionMode=,pdb.maxUnavailable="))

    def test_null_selinux_options_are_accepted(self):
        render("", '--set-json=containerSecurityContext={"seLinuxOptions":null}')

    def test_values_reach_the_objects(self):
        paths = """commonAnnotations.a extraEnvVarsCM extraEnvVarsSecret sidecars[0].name initContainers[0].name hostAliases[0].ip schedulerName
            runtimeClassName updateStrategy.type extraDeploy[0].kind serviceAccount.labels.a persistence.annotations.a persistence.labels.a
            persistence.selector.matchLabels.a service.headless.annotations.b service.clusterIP service.externalIPs[0] service.extraPorts[0].name
            service.nodePorts.client service.loadBalancerSourceRanges[0] service.externalTrafficPolicy auth.token.ttl
            auth.token.privateKey.existingSecret global.imageRegistry global.imagePullSecrets[0] persistence.storageClass""".split()
        result = template("service.type=LoadBalancer,auth.token.type=jwt," + ",".join(f"{path}=mark-{n}-" for n, path in enumerate(paths)))
        self.assertEqual([path for n, path in enumerate(paths) if f"mark-{n}-" not in result.stdout], [], result.stderr)

    def test_labels_are_merged_and_match_the_selector(self):
        values = r"commonLabels.a=common,podLabels.a=pod,commonLabels.app\.kubernetes\.io/component=x,podLabels.app\.kubernetes\.io/name=y"
        spec = render(values)[0]["StatefulSet"]["spec"]
        self.assertEqual(spec["template"]["metadata"]["labels"], {**spec["selector"]["matchLabels"], "a": "pod", "app.kubernetes.io/managed-by": "Helm"})

    def test_existing_claim_and_service_account(self):
        objects, pod = render("replicaCount=1,persistence.existingClaim=old,persistence.dataDirectory=.,serviceAccount.annotations.role=r")
        self.assertNotIn("volumeClaimTemplates", objects["StatefulSet"]["spec"])
        self.assertIn({"name": "data", "persistentVolumeClaim": {"claimName": "old"}}, pod["volumes"])
        self.assertIn({"name": "ETCD_DATA_DIR", "value": "/var/lib/etcd"}, pod["containers"][0]["env"])
        self.assertEqual(pod["serviceAccountName"], objects["ServiceAccount"]["metadata"]["name"])
        objects, pod = render("serviceAccount.create=false,serviceAccount.name=mine")
        self.assertEqual((pod["serviceAccountName"], objects.get("ServiceAccount")), ("mine", None))

    def test_openshift_chooses_the_ids(self):
        pod = json.dumps(render(f"{ADAPT}=auto", OPENSHIFT)[1])
        self.assertNotRegex(pod, '"(runAsUser|runAsGroup|fsGroup)"')
        self.assertIn('"runAsNonRoot": true', pod)

    def test_values_of_the_first_chart_keep_their_meaning_without_lookup(self):
        objects, pod = render(f"{CLIENT_CA},auth.client.caFilename=,global.storageClass=fast,persistence.ignoreGlobalStorageClass=true", OPENSHIFT)
        self.assertEqual((pod["securityContext"]["fsGroup"], pod["containers"][0]["securityContext"]["runAsUser"]), (65532, 65532))
        self.assertNotRegex(json.dumps(objects["StatefulSet"]), "storageClassName|ETCD_TRUSTED_CA_FILE")
        self.assertNotIn("runAsUser", json.dumps(render("containerSecurityContext.enabled=false")[1]))

    def test_secrets_are_readable_without_an_fs_group(self):
        for value, mode in {"enabled=true": 0o440, "enabled=false": 0o444, "fsGroup=null": 0o444}.items():
            _, pod = render(f"podSecurityContext.{value},backup.caSecret=ca,auth.peer.issuerRef.name=i")
            self.assertEqual([volume["secret"]["defaultMode"] for volume in pod["volumes"] if "secret" in volume], [mode] * 4)

    def test_extra_variables_override_the_charts(self):
        for name in "ETCD_DATA_DIR", "ETCD_LOG_LEVEL":
            _, pod = render(f"extraEnvVars[0].name={name},extraEnvVars[0].value=mine")
            self.assertEqual([each["value"] for each in pod["containers"][0]["env"] if each["name"] == name], ["mine"])

    def test_alerts_are_the_shipped_ones_limited_to_the_release(self):
        selector = 'namespace="default",pod=~"db-holdfast-[0-9]+"'
        group, = render("metrics.prometheusRule.enabled=true")[0]["PrometheusRule"]["spec"]["groups"]
        shipped, = yaml.safe_load((ROOT / "contrib/monitoring/alerts.yaml").read_text())["groups"]
        for rule, original in zip(group["rules"], shipped["rules"], strict=True):
            self.assertEqual(rule["expr"].replace(f"{{{selector}}}", "").replace(f"{selector},", ""), original["expr"])
            rest = re.sub(rf"\w+\{{{re.escape(selector)}[^{{}}]*\}}|(by|on) \([\w, ]*\)|\w+\(", "", rule["expr"])
            self.assertNotRegex(rest, r"[_{]|\bup\b")

    def test_alerts_link_to_the_configured_runbooks(self):
        objects, _ = render("metrics.prometheusRule.enabled=true,metrics.prometheusRule.runbookUrl=https://example.com/r.html")
        urls = {rule["alert"]: rule["annotations"]["runbook_url"] for rule in objects["PrometheusRule"]["spec"]["groups"][0]["rules"]}
        self.assertEqual(urls["EtcdNoLeader"], "https://example.com/r.html#etcdnoleader")
        self.assertEqual(urls["HoldfastFinding"], "https://example.com/r.html#{{ $labels.id }}")

    def test_parents_like_apisix_and_milvus(self):
        parent = make_parent(self, CHART, "holdfast")
        (parent / "values.yaml").write_text(json.dumps({"etcd": {
            "name": "etcd", "prefix": "/app", "timeout": 9, "auth": {"tls": {"verify": True}}, "service": {"port": 2379},
            "containerSecurityContext": {"enabled": False}, "persistence": {"storageClass": None, "accessMode": "ReadWriteOnce"}}}))
        (parent / "templates/app.yaml").write_text('kind: App\nsecret: {{ include "common.names.fullname" .Subcharts.etcd }}')
        objects, pod = render("", "--no-hooks", chart=parent)
        self.assertEqual((objects["App"]["secret"], objects["Secret"]["metadata"]["name"]), ("db-etcd", "db-etcd"))
        self.assertNotIn("component", json.dumps([objects["Service"]["spec"], objects["NetworkPolicy"]["spec"]]))
        self.assertEqual(pod["securityContext"]["runAsUser"], 65532)

        for path in "charts/kafka", "charts/kafka/charts/common":
            (parent / path / "templates").mkdir(parents=True)
            (parent / path / "Chart.yaml").write_text(f"{{apiVersion: v2, name: {os.path.basename(path)}, version: 1.0.0}}")
        (parent / path / "templates/_names.tpl").write_text('{{ define "common.names.fullname" }}theirs{{ end }}')
        self.assertEqual(render("", chart=parent)[0]["App"]["secret"], "theirs")


class Upgrades(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.folder = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        cls.api = ControlPlane(KUBERNETES, cls.folder)
        cls.addClassCleanup(cls.api.close)
        cls.api.start()

    def helm(self, *arguments, succeeds=True):
        result = subprocess.run([HELM, f"--kubeconfig={self.api.kubeconfig}", *arguments], capture_output=True, text=True,
                                env={**os.environ, "HOME": str(self.folder)})
        self.assertEqual(result.returncode == 0, succeeds, result.stderr)
        return result.stderr

    def install(self, release, *flags, chart=OLD_CHART):
        """Installs the old chart, and reports its pods as ready."""
        self.helm("install", release, chart, *flags)

        def is_ready():
            live = self.api.call("GET", f"{STATEFUL_SETS}/{release}-etcd")
            for number in range(live["spec"]["replicas"]):
                self.api.call("PATCH", f"pods/{release}-etcd-{number}/status",
                              {"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}})
            return live["status"].get("readyReplicas") == live["spec"]["replicas"]
        harness_wait(is_ready, 120, self.api.logs)

    def objects(self):
        return {each["metadata"]["uid"]: each.get("spec") or each.get("data")
                for kind in (STATEFUL_SETS, "services", "secrets", "serviceaccounts") for each in self.api.call("GET", kind)["items"]}

    def refusal(self, release, *flags, chart=CHART):
        before = self.objects()
        error = self.helm("upgrade", release, chart, "--reset-values", *flags, succeeds=False)
        self.assertEqual(self.objects(), before)
        return error

    def take_over(self, release, *flags, chart=CHART):
        """Upgrades with the values that the chart asks for. Returns the new pod's spec."""
        before, labels = self.objects(), self.api.call("GET", f"pods/{release}-etcd-0")["metadata"]["labels"]
        error = self.refusal(release, *flags, chart=chart)
        self.assertIn("\n  --set ", error)
        self.helm("upgrade", release, chart, "--reset-values", *flags, *shlex.split(re.search("(?m)^  --set .*", error)[0]))
        self.helm("upgrade", release, chart, "--reuse-values")
        self.assertLessEqual(before.keys(), self.objects().keys())
        new = self.api.call("GET", f"{STATEFUL_SETS}/{release}-etcd")["spec"]["template"]
        for service in "etcd", "etcd-headless":
            selector = self.api.call("GET", f"services/{release}-{service}")["spec"]["selector"]
            self.assertLessEqual(selector.items(), labels.items() & new["metadata"]["labels"].items())
        self.assertEqual([container["name"] for container in new["spec"]["containers"]], ["holdfast"])
        return new["spec"]

    def test_takeover_changes_only_the_binary(self):
        self.install("plain", "--set=size=3Gi,replicaCount=1")
        self.assertIn("componentLabel=etcd", self.helm("template", "plain", CHART, "--dry-run=server", succeeds=False))
        container, = self.take_over("plain")["containers"]
        self.assertEqual((container["command"], container["securityContext"]["runAsUser"]), (["holdfast"], 1001))
        self.assertIn({"name": "ETCD_AUTO_COMPACTION_RETENTION", "value": "0"}, container["env"])
        self.assertIn({"name": "ETCD_MAX_CLUSTER_VERSION", "value": "3.6"}, container["env"])
        self.assertEqual(self.api.call("GET", "configmaps/plain-etcd-members")["data"]["members"].split(),
                         ["plain-etcd-0=http://plain-etcd-0.plain-etcd-headless.default.svc.cluster.local:2380"])
        self.assertIsNone(self.api.call("GET", "/apis/networking.k8s.io/v1/namespaces/default/networkpolicies/plain-etcd"))
        self.assertIn("helm get values", self.refusal("plain"))

    def test_takeover_of_a_subchart_keeps_its_protection(self):
        secrets = {"": {"etcd-root-password": "cHc="}, "-jwt-token": {"jwt-token.pem": "a2V5"}}
        self.install("safe", "--set-json=etcd=" + json.dumps({
            "labels": None, "secrets": secrets,
            "env": {"ETCD_ROOT_PASSWORD_FILE": "/s/etcd-root-password", "ETCD_AUTH_TOKEN": "jwt,priv-key=/t/jwt-token.pem,sign-method=RS256,ttl=3m",
                    "ETCD_LISTEN_CLIENT_URLS": "https://0.0.0.0:2379", "ETCD_CERT_FILE": "/c/a", "ETCD_KEY_FILE": "/c/b", "ETCD_TRUSTED_CA_FILE": "/c/ca",
                    "ETCD_LISTEN_PEER_URLS": "https://0.0.0.0:2380", "ETCD_PEER_AUTO_TLS": "true"},
            "volumes": [{"name": "etcd-secrets", "projected": {"sources": [{"secret": {"name": "safe-etcd"}}]}},
                        {"name": "etcd-jwt-token", "secret": {"secretName": "safe-etcd-jwt-token"}},
                        {"name": "etcd-client-certs", "secret": {"secretName": "certs"}}]}), chart=make_parent(self, OLD_CHART, "etcd"))
        pod = json.dumps(self.take_over("safe", "--set=etcd.auth.rbac.create=false", chart=make_parent(self, CHART, "holdfast")))
        for expected in "--root-password-file", "ttl=3m", "ETCD_PEER_AUTO_TLS", "/etc/holdfast/client/ca", '"secretName": "certs"':
            self.assertIn(expected, pod)
        self.assertEqual({suffix: self.api.call("GET", f"secrets/safe-etcd{suffix}")["data"] for suffix in secrets}, secrets)

    def test_takeover_keeps_a_load_balancer_private(self):
        service = {"type": "LoadBalancer", "loadBalancerSourceRanges": ["10.0.0.0/8"], "loadBalancerClass": "a.b/c", "loadBalancerIP": "10.0.0.1",
                   "externalTrafficPolicy": "Local", "externalIPs": ["10.0.0.2"], "sessionAffinity": "ClientIP"}
        annotations = {"a.b/internal": "true", "note": "it's a, b"}
        self.install("lb", f"--set-json=replicaCount=1,service={json.dumps(service)},serviceAnnotations={json.dumps(annotations)}")
        pod = self.take_over("lb", f"--set=containerSecurityContext.enabled=false,{ADAPT}=force")
        self.assertEqual(pod["containers"][0]["securityContext"]["runAsUser"], 1001)
        live = self.api.call("GET", "services/lb-etcd")
        self.assertEqual({field: live["spec"].get(field) for field in service}, service)
        self.assertLessEqual(annotations.items(), live["metadata"]["annotations"].items())

    def test_takeover_keeps_limits_and_an_existing_account(self):
        self.api.call("POST", "serviceaccounts", {"metadata": {"name": "mine"}})
        self.install("small", "--set=replicaCount=1,account=mine,container.resources.limits.memory=192Mi,container.resources.limits.cpu=1")
        pod = self.take_over("small", "--set=resources.limits.cpu=2")
        self.assertEqual(pod["containers"][0]["resources"], {"limits": {"cpu": "2", "memory": "192Mi"}, "requests": {"cpu": "100m", "memory": "192Mi"}})
        self.assertEqual(pod["serviceAccountName"], "mine")

    def test_an_accidental_rollback_can_be_undone(self):
        def wait_for(container):
            harness_wait(lambda: (self.api.call("GET", "pods/back-etcd-0") or {}).get("spec", {}).get("containers", [{}])[0].get("name") == container,
                         120, self.api.logs)
        self.install("back", "--set=replicaCount=1")
        claim = self.api.call("GET", "persistentvolumeclaims/data-back-etcd-0")
        self.take_over("back")
        wait_for("holdfast")
        self.helm("rollback", "back", "1")
        wait_for("etcd")
        self.assertIn("accidental rollback", self.refusal("back"))
        self.api.call("DELETE", "configmaps/back-etcd-volumes")
        self.helm("rollback", "back", "2")
        wait_for("holdfast")
        self.assertEqual(self.api.call("GET", "persistentvolumeclaims/data-back-etcd-0"), claim)

    def test_an_unchecked_sync_leaves_the_pods_alone(self):
        self.install("db", "--set=replicaCount=1")
        before = self.api.call("GET", f"{STATEFUL_SETS}/db-etcd")["spec"]
        self.assertRegex(self.api.kubectl("apply", "-f-", stdin=template("nameOverride=etcd").stdout).stderr,
                         "updates to statefulset spec|spec.volumeClaimTemplates: .*field is immutable")
        self.assertEqual(self.api.call("GET", f"{STATEFUL_SETS}/db-etcd")["spec"], before)

    def test_variables_from_other_objects_are_checked(self):
        self.api.call("POST", "configmaps", {"metadata": {"name": "env"}, "data": {"ETCD_AUTO_COMPACTION_RETENTION": "2h"}})
        self.api.call("POST", "secrets", {"metadata": {"name": "env"}, "stringData": {"ETCD_WAL_DIR": "/bitnami/etcd/wal"}})
        self.install("env", "--set=replicaCount=1,container.envFrom[0].configMapRef.name=env,container.envFrom[1].secretRef.name=env")
        self.assertIn("ETCD_WAL_DIR is missing", self.refusal("env"))
        sources = "--set=extraEnvVarsCM=env,extraEnvVarsSecret=env"
        flags = shlex.split(re.search("(?m)^  --set .*", self.refusal("env", sources))[0])
        self.assertIn("/var/lib/etcd for /bitnami/etcd", self.refusal("env", sources, *flags))
        pod = self.take_over("env", sources, "--set=extraEnvVars[0].name=ETCD_WAL_DIR,extraEnvVars[0].value=/var/lib/etcd/wal")
        self.assertIn({"name": "ETCD_AUTO_COMPACTION_RETENTION", "value": "2h"}, pod["containers"][0]["env"])
        self.assertIn("overrides ETCD_AUTO_COMPACTION", self.helm("install", "new", CHART, "--set=extraEnvVarsCM=env", succeeds=False))

    def test_upgrade_keeps_the_data_location(self):
        values = "--set=replicaCount=1,persistence.existingClaim=mine,persistence.dataDirectory=."
        self.helm("install", "own", CHART, values)
        for change in "dataDirectory=data", "existingClaim=other":
            self.assertIn("is in /var/lib/etcd on mine", self.refusal("own", f"{values},persistence.{change}"))
        self.api.call("DELETE", f"{STATEFUL_SETS}/own-holdfast")
        self.helm("upgrade", "own", CHART, f"{values},persistence.existingClaim=other")

    def test_names_that_look_like_booleans(self):
        self.helm("install", "n", CHART, "--set=nameOverride=y,fullnameOverride=no,componentLabel=on,serviceAccount.create=true,"
                  "auth.peer.existingSecret=off,auth.peer.caFilename=ca")

    def test_unsafe_states_are_refused(self):
        self.helm("install", "odd", OLD_CHART, "--set=size=,image=etcd:3.4.9,container.lifecycle.preStop.exec.command={leave},container.args={-x},"
                  "env.ETCD_DISASTER_RECOVERY=yes,env.ETCD_WAL_DIR=/wal,env.ETCD_LISTEN_CLIENT_URLS=http://0.0.0.0:4001")
        error = self.refusal("odd")
        for reason in "persistent volume", "3.4", "preStop", "arguments", "snapshots", "ETCD_WAL_DIR", "ports", "ready":
            self.assertIn(reason, error)
        self.api.call("DELETE", f"{STATEFUL_SETS}/odd-etcd")
        self.assertIn("has no StatefulSet", self.refusal("odd"))

    def test_members_of_the_first_chart_keep_their_user_and_claims(self):
        archive = subprocess.run(["git", "-C", ROOT, "archive", "--prefix=holdfast/", f"--output={self.folder}/old.tgz", "fc9137d8:contrib/helm/holdfast"])
        harness.require(archive.returncode == 0, "the Git history doesn't contain release 0.1.0")
        self.helm("install", "first", self.folder / "old.tgz", "--no-hooks",
                  f"--set=containerSecurityContext.enabled=false,global.storageClass=fast,{CLIENT_CA}")
        upgrade = ("upgrade", "first", CHART, "--reset-then-reuse-values",
                   "--set=auth.peer.secureTransport=false,auth.peer.allowInsecure=true,persistence.ignoreGlobalStorageClass=true")
        self.assertIn("--set auth.client.caFilename=", self.helm(*upgrade, succeeds=False))
        self.helm(*upgrade, "--set=auth.client.caFilename=")
        self.assertNotRegex(json.dumps(self.api.call("GET", f"{STATEFUL_SETS}/first-holdfast")), "runAsUser|ETCD_TRUSTED_CA_FILE")

        parent = make_parent(self, CHART, "holdfast")
        self.assertIn("etcd.containerSecurityContext.runAsUser=0", self.refusal(
            "first", "--set=etcd.nameOverride=holdfast,etcd.prefix=/apisix,etcd.containerSecurityContext.enabled=false", chart=parent))
