"""`--source-config` reads a Kafka client's properties as people save them."""

import pathlib

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import serialization

from quorate_broker.core.metadata.mirrors import Source
from quorate_broker.features.mirroring.migration.client_config import ConfigError, access
from quorate_operator.manifests import binding_secret
from quorate_testkit.broker.certificates import Authority

HEAD = "bootstrap.servers=a:9093,b:9093\nsecurity.protocol=SASL_SSL\nsasl.mechanism=PLAIN\n"
JAAS = "sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required"
FILE = f'{HEAD}{JAAS} username="ann" password="hünter2 #=;";\n'
EXPECTED = Source("a:9093,b:9093", True, "", "", "", "PLAIN", "ann", "hünter2 #=;")


@pytest.fixture
def read(tmp_path: pathlib.Path):
    def save_and_read(text: str, encoding: str = "utf-8") -> Source:
        (tmp_path / "client.properties").write_bytes(text.encode(encoding))
        return access.read(str(tmp_path / "client.properties"))

    return save_and_read


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le"])
@pytest.mark.parametrize("ending", ["\n", "\r\n", "\r", "  \n\n"])
def test_encodings_and_line_endings_do_not_matter(read, encoding, ending):
    assert read(FILE.replace("\n", ending), encoding) == EXPECTED


def test_latin_1_is_ignored_in_a_comment_and_named_in_a_value(read):
    assert read("# Köln\n" + FILE.replace("ü", "\\u00fc"), "latin-1") == EXPECTED
    with pytest.raises(ConfigError, match=r"sasl\.jaas\.config.*save the file as UTF-8"):
        read(FILE, "latin-1")


@pytest.mark.parametrize(
    "text",
    [
        FILE.replace(" username", " \\\n   username").replace(" password", " \\ \n\tpassword"),
        FILE.replace('"', "'"),
        FILE.replace('"ann"', "ann").replace("=SASL_SSL", '="SASL_SSL"'),
        FILE.replace("ü", "\\u00FC").replace(":", "\\:").replace('="', '\\="'),
        FILE.replace("=SASL_SSL", " : sasl_ssl").replace("=PLAIN", " PLAIN"),
        FILE.replace("a:9093,b:9093", "SASL_SSL://a:9093, SASL_SSL://b:9093,"),
        f"sasl.mechanism=GSSAPI\ngroup.id=${{GROUP}}\n! old\n# C:\\\n{FILE}#security.protocol=SSL",
        HEAD.replace("mechanism", "mechanisms") + "sasl.username=ann\nsasl.password=hünter2 #=;",
    ],
)
def test_all_spellings_of_a_login_are_read(read, text):
    assert read(text) == EXPECTED


@pytest.mark.parametrize(
    ("text", "advice"),
    [
        ("", "set security.protocol"),
        ("hünter2", "set security.protocol"),
        (FILE.replace("security.protocol=SASL_SSL\n", ""), "set security.protocol"),
        (FILE.replace("=PLAIN", "=GSSAPI"), "cannot use Kerberos"),
        (FILE.replace("=PLAIN", "=OAUTHBEARER"), "set sasl.oauthbearer.token.endpoint.url"),
        (FILE.replace("=PLAIN", "=AWS_MSK_IAM").replace("username", "awsProfileName"), "remove"),
        (FILE.replace(" password", "\n password"), "with a backslash"),
        (FILE.replace('"ann"', "“ann”"), "straight quotes"),
        (FILE.replace("#", '"'), "straight quotes"),
        (FILE.replace("\n", " "), "only HOST:PORT"),
        (FILE.replace("hünter2 #=;", "${file:/run/secret:hünter2}"), "placeholder"),
        (FILE + "ssl.truststore.location=hünter2", "ssl.truststore.location: cannot read"),
        (FILE + "ssl.keystore.key=hünter2", "contains no private key"),
        (HEAD, "set sasl.jaas.config"),
    ],
)
def test_an_error_gives_advice_and_no_value(quorate, text, advice):
    pathlib.Path("client.properties").write_text(text)
    message = quorate("mirror create old --source-config client.properties", code=1)
    assert advice in message
    assert "nter2" not in message


def test_the_properties_of_a_broker_user_are_read(read, tmp_path):
    authority, password = Authority(tmp_path), 'a\\b"c\N{KEY}'
    user = authority.issue("ann")
    pems = [one.read_text() for one in (authority.certificate, user.certificate, user.key)]
    login = binding_secret.Connection("a:1", "ann", password, "SCRAM-SHA-512", True, *pems)
    text = binding_secret.contents(login)["client.properties"]
    expected = Source("a:1", True, *pems, "SCRAM-SHA-512", "ann", password)
    assert read(text) == expected
    assert read(text.replace("-\\n\n", "-\n").replace("\\n", " \\\n  ")) == expected


def test_an_encrypted_key_is_found_beside_the_properties(read, tmp_path):
    user = Authority(tmp_path).issue("ann")
    plain = user.key.read_text()
    encrypted = serialization.load_pem_private_key(plain.encode(), None).private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        serialization.BestAvailableEncryption(b"hunter2"),
    )
    user.key.write_bytes(encrypted)
    text = "security.protocol=ssl\nssl.certificate.location=ann.crt\nssl.key.location=ann.key\n"
    found = read(text + "ssl.key.password=hunter2")
    assert found.key_pem == plain
    assert "ann" in str(x509.load_pem_x509_certificate(found.certificate_pem.encode()).subject)
    with pytest.raises(ConfigError, match="password is wrong or missing"):
        read(text)
