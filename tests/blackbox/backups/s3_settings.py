#!/usr/bin/env python3
"""Which URLs the settings of S3 give. Nothing connects to them: tests/cli/print_s3_endpoint.c only prints its choice."""

import json
import os
import random
import shutil
import subprocess
import sys
from typing import NamedTuple

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from lib import DURAMEN, check, labels, main, skip, temp_folder  # noqa: E402

PRINTER = os.path.join(os.environ.get("BUILD") or os.path.dirname(DURAMEN), "tests", "cli", "print_s3_endpoint")

# Reads an environment and a bucket from each line, and prints the first three members of a Choice.
ASK_BOTOCORE = """
import json, os, socket, sys, urllib.parse
import botocore.config, botocore.loaders, botocore.session
socket.socket.connect = socket.getaddrinfo = None
loader = botocore.loaders.Loader()

def ask(service, call, accelerates=True):
    def stop(request, **_):
        raise StopIteration(request.url.partition("?")[0], str(request.headers["Authorization"]).split("/")[2])
    try:
        session = botocore.session.Session()
        session.register_component("data_loader", loader)
        session.register("before-send", stop)
        config = None if accelerates else botocore.config.Config(s3={"use_accelerate_endpoint": False})
        call(session.create_client(service, aws_access_key_id="key", aws_secret_access_key="secret", config=config))
    except StopIteration as chosen:
        return chosen.args
    except Exception as error:
        # Duramen goes to the configured endpoint, as 0.9.0 did
        if "custom endpoint cannot be combined with S3 Accelerate" in str(error) and accelerates:
            return ask(service, call, False)
        return "refused", "refused"

for line in sys.stdin:
    environment, bucket = json.loads(line)
    os.environ.clear()
    os.environ.update(environment, AWS_EC2_METADATA_DISABLED="true")
    print(json.dumps([*ask("s3", lambda s3: s3.list_objects_v2(Bucket=bucket)), ask("sts", lambda sts: sts.get_caller_identity())[0]]))
"""


class Choice(NamedTuple):
    bucket: str
    region: str
    sts: str
    agent: str


def home_with(config: str, credentials: str = "") -> str:
    home = temp_folder()
    os.mkdir(home + "/.aws")
    for name, text in (("config", config), ("credentials", credentials)):
        with open(f"{home}/.aws/{name}", "w", encoding="utf-8") as file:
            file.write(text)
    return str(home)


def choose(config: str = "", credentials: str = "", bucket: str = "bucket", **environment: str) -> Choice:
    environment.setdefault("HOME", home_with(config, credentials))
    return Choice(*subprocess.run([PRINTER, bucket], env=environment, capture_output=True, text=True, check=True).stdout.splitlines())


def test_the_order_of_configured_endpoints() -> None:
    config = ("[default]\nendpoint_url = http://profile\nservices = own\n"
              "[services own]\ndynamodb =\n  endpoint_url = http://dynamodb\ns3 =\n  endpoint_url = http://service/\n")
    check(choose(config)[:3] == ("http://service/bucket", "us-east-1", "http://profile"))
    check(choose(config, AWS_ACCESS_KEY_ID="key").bucket == "http://service/bucket")
    check(choose(config, AWS_ENDPOINT_URL="all:9000").bucket == "https://all:9000/bucket")
    check(choose(config, AWS_ENDPOINT_URL="http://all", AWS_ENDPOINT_URL_S3="http://s3")[::2] == ("http://s3/bucket", "http://all"))
    check(choose(config, AWS_ENDPOINT_URL="http://all", AWS_IGNORE_CONFIGURED_ENDPOINT_URLS="True").bucket.endswith("amazonaws.com/"))
    check(choose(config, AWS_CONFIG_FILE="~/.aws/config").bucket == "http://service/bucket")
    check(choose(config.replace("[default]", '[profile  "a b"] # x'), AWS_DEFAULT_PROFILE="a b").bucket == "http://service/bucket")
    check(choose("[default]\nregion = a\nEndpoint_URL: http://x # y", "[default]\nregion = b")[:2] == ("http://x/bucket", "b"))
    check(choose("[profile p]\nendpoint_url = http://x\n[p]\nendpoint_url = http://y", AWS_PROFILE="p").bucket == "http://x/bucket")
    check(choose("[p]\nregion = as-before", AWS_PROFILE="p").region == "as-before")


def test_the_endpoints_of_aws() -> None:
    check(choose(AWS_REGION="eusc-de-east-1")[::2] ==
          ("https://bucket.s3.eusc-de-east-1.amazonaws.eu/", "https://sts.eusc-de-east-1.amazonaws.eu"))
    check(choose(AWS_REGION="eu-isoe-west-1").sts.endswith(".adc-e.uk") and choose(AWS_REGION="us-isof-east-1").sts.endswith(".hci.ic.gov"))
    check(choose(AWS_REGION="cn-north-1", AWS_DEFAULT_REGION="x", bucket="a.b").bucket == "https://s3.cn-north-1.amazonaws.com.cn/a.b")
    check(choose("[default]\nuse_fips_endpoint = true", AWS_USE_DUALSTACK_ENDPOINT="true")[::2] ==
          ("https://bucket.s3-fips.dualstack.us-east-1.amazonaws.com/", "https://sts-fips.us-east-1.api.aws"))
    check(choose("[default]\ns3 =\n  use_accelerate_endpoint = true").bucket == "https://bucket.s3-accelerate.amazonaws.com/")
    check(choose("[default]\ns3 =\n  addressing_style = virtual", AWS_ENDPOINT_URL="https://x").bucket == "https://bucket.x/")
    check(choose(DURAMEN_S3_ADDRESSING="path").bucket == "https://s3.us-east-1.amazonaws.com/bucket")


def test_a_doubtful_setting_does_not_lead_to_aws() -> None:
    for config, profile, says in (("[profile p]\nendpoint_url = http://x", "misspelt", "no profile misspelt"),
                                  ("[default]\nendpoint_url = http://x\nservices = own", "", "[services own]"),
                                  ("[default]\nendpoint_url = http://x\nservices = own\n[services own]\ns3\n a = b", "", "line 5"),
                                  ("[default\nendpoint_url = http://x", "", "line"), ("\0[\0d\0e\0f", "", "config"),
                                  ("[profile p]\n[p]\nendpoint_url = http://x", "p", "ignore the endpoint_url"),
                                  ("[default]\ns3 =\n  endpoint_url = http://x", "", "ignore the endpoint_url"),
                                  ("[default]\nendpoint_url = http://" + "x" * 2000, "", "too long"),
                                  ("[default]\nregion = example.org/", "", "not the name of a region")):
        environment = {"AWS_PROFILE": profile, "AWS_ACCESS_KEY_ID": "key"}
        chosen = choose(config, "", "bucket", **environment).bucket
        check(chosen.startswith("refused") and says in chosen, config, chosen)
        check(choose(config, "", "bucket", AWS_ENDPOINT_URL="http://y", **environment).bucket == "http://y/bucket", config)
    check("directory buckets" in choose(bucket="a--use1-az4--x-s3").bucket)


def test_what_0_9_0_took_still_works_unless_aws_has_another_endpoint() -> None:
    for config, profile in (("", "unused"), ("[default]\nstray line", ""), ("region = x\n[profile other]", "")):
        check(choose(config, AWS_PROFILE=profile, AWS_ACCESS_KEY_ID="key").bucket == "https://bucket.s3.us-east-1.amazonaws.com/", config)
    for config in ("[p]\nendpoint_url = http://x", "[profile p]\nendpoint_url = http://x\n[profile other]\nstray line",
                   "[plugins]\nendpoint = awscli_plugin_endpoint\n[profile p]\ns3 =\n  endpoint_url = http://x",
                   "[profile p]\nendpoint_url = http://x\n[p]\nignore_configured_endpoint_urls = true"):
        check(choose(config, AWS_PROFILE="p").bucket == "http://x/bucket", config)
    check(choose("[profile p]\n[p]\nregion = as-before", AWS_PROFILE="p").region == "as-before")


def test_a_token_goes_without_tls_only_to_a_local_agent() -> None:
    for url in ("https://example.org/a", "http://localhost:1/a", "http://127.1.2.3", "http://[::1]:80/a?b", "http://169.254.170.2/a",
                "http://169.254.170.23/v1/credentials", "http://[fd00:ec2::23]/v1/credentials"):
        check(choose(AWS_CONTAINER_CREDENTIALS_FULL_URI=url).agent == url, url)
    for url in ("http://example.org/a", "http://127.0.0.1.example.org/", "http://127.0.0.1:1@example.org/", "http://localhost@example.org",
                "http://169.254.169.254/", "http://[::1]x/", "http://[::1", "file:///etc/passwd", "127.0.0.1/a", "http://"):
        check("must use https" in choose(AWS_CONTAINER_CREDENTIALS_FULL_URI=url).agent, url)
    both = choose(AWS_CONTAINER_CREDENTIALS_RELATIVE_URI="/v2/a", AWS_CONTAINER_CREDENTIALS_FULL_URI="https://example.org/a")
    check(both.agent == "http://169.254.170.2/v2/a" and choose().agent == "")
    check("must begin with /" in choose(AWS_CONTAINER_CREDENTIALS_RELATIVE_URI="@example.org/").agent)


def random_settings(rng: random.Random) -> tuple[dict[str, str], str]:
    """Returns an environment and a bucket. The regions leave out us-east-1, for which botocore and the AWS CLI differ."""
    def some(chance: float, **options: list[str]) -> dict[str, str]:
        return {name: rng.choice(values) for name, values in options.items() if rng.random() < chance}

    def lines(settings: dict[str, str], indent: str = "") -> str:
        return "".join(f"{indent}{name}{rng.choice([' = ', '='])}{value}\n" for name, value in settings.items())

    def url(name: str) -> list[str]:
        return [f"http://{name}", f"https://{name}:9000/", f"https://{name}/path", "https://127.0.0.1:9000"]

    def section(name: str) -> str:
        return lines(some(0.15, endpoint_url=url(name), region=regions, services=["own"], use_fips_endpoint=switch,
                          use_dualstack_endpoint=switch, ignore_configured_endpoint_urls=switch))

    switch = ["true", "True", "false"]
    regions = ["eu-west-1", "cn-north-1", "us-gov-west-1", "fips-us-gov-west-1", "us-west-2-fips", "eusc-de-east-1", "us-iso-east-1",
               "us-isob-east-1", "auto"]
    s3 = some(0.2, addressing_style=["path", "virtual", "auto"], use_dualstack_endpoint=switch, use_accelerate_endpoint=switch)
    services = "".join(f"{name} =\n  endpoint_url = http://own-{name}\n" for name in ["sqs", *rng.sample(["s3", "sts"], rng.randrange(3))])
    config = "".join(f"[{name}]\n" + lines({"region": "ap-south-1"} if "region" not in (text := section("config")) else {}) + text +
                     ("s3 =\n" + lines(s3, "    ") if s3 else "") for name in ("default", "profile p"))
    home = home_with(f"{config}[services own]\n{services}", f"[p]\n{section('credentials')}")
    environment = some(0.15, AWS_ENDPOINT_URL=url("all"), AWS_ENDPOINT_URL_S3=url("s3"), AWS_ENDPOINT_URL_STS=url("sts"),
                       AWS_DEFAULT_REGION=regions, AWS_USE_FIPS_ENDPOINT=switch, AWS_USE_DUALSTACK_ENDPOINT=switch,
                       AWS_IGNORE_CONFIGURED_ENDPOINT_URLS=switch)
    return {"HOME": home, **environment, **some(0.5, AWS_PROFILE=["p"])}, rng.choice(["bucket"] * 4 + ["a.b.c", "Old_Name", "ab"])


def find_botocore() -> str:
    """Returns a Python with conda-forge's botocore. That of Debian 12 knows no configured endpoints."""
    folder = os.path.join(os.path.expanduser("~"), ".cache", "duramen", "botocore")
    if not os.path.exists(folder + "/bin/python") and shutil.which("micromamba") is not None:
        subprocess.run(["micromamba", "create", "-qy", "-p", folder, "-c", "conda-forge", "botocore"], check=False, timeout=400)
    return folder + "/bin/python" if os.path.exists(folder + "/bin/python") else skip("botocore cannot be installed")


@labels("long")
def test_botocore_chooses_the_same() -> None:
    rng = random.Random(1)
    cases = [random_settings(rng) for _ in range(500)]
    answers = subprocess.run([find_botocore(), "-c", ASK_BOTOCORE], input="\n".join(map(json.dumps, cases)), stdout=subprocess.PIPE,
                             text=True, check=True).stdout.splitlines()
    refusals = 0
    for (environment, bucket), answer in zip(cases, answers, strict=True):
        ours = [each.partition(": ")[0].rstrip("/") for each in choose("", "", bucket, **environment)[:3]]
        theirs = [each.rstrip("/") for each in json.loads(answer)]
        refusals += theirs[0] == "refused"
        check(ours == theirs, ours, theirs, environment, bucket)
    check(refusals < len(cases) / 5, refusals)


main()
