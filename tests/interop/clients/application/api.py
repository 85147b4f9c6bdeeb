"""The address of the API, the keys of the tests, and boto3's clients for them."""

import dataclasses
import secrets

import boto3
from botocore.config import Config

REGION = "eu-central-1"


@dataclasses.dataclass(frozen=True)
class Key:
    id: str
    secret: str = dataclasses.field(default_factory=lambda: secrets.token_hex(20))

    def yaml(self):
        return f'{{ id: {self.id}, secret: "{self.secret}" }}'


@dataclasses.dataclass(frozen=True)
class Api:
    url: str
    ca: str
    key: Key

    def with_key(self, key):
        return dataclasses.replace(self, key=key)

    def through(self, proxy):
        return dataclasses.replace(self, url=proxy.url)

    def boto3_parameters(self):
        return {
            "endpoint_url": self.url,
            "region_name": REGION,
            "aws_access_key_id": self.key.id,
            "aws_secret_access_key": self.key.secret,
            "verify": self.ca,
        }

    def client(self, service, retries=True):
        """Returns a client of "ses", which is version 1, or of "sesv2"."""
        config = None if retries else Config(retries={"total_max_attempts": 1})
        return boto3.client(service, config=config, **self.boto3_parameters())
