"""The `schemas` fields of a `BrokerTopic`. Read next: `plan/topics/schemas.py`."""

from __future__ import annotations

from typing import Annotated, Final, Literal, Self

from pydantic import ConfigDict, Field, model_validator

from quorate_operator.model.base import BY_NAME, Model, Name, rule, rules

MAX_SCHEMAS: Final = 32
MAX_REFERENCES: Final = 64
MAX_TEXT: Final = 128 << 10
Subject = Annotated[str, Field(min_length=1, max_length=255)]


class ConfigMapKey(Model):
    """Key of a ConfigMap in the namespace of this resource. The operator follows its changes."""

    name: Name = Field(description="Name of the ConfigMap.")
    key: Name = Field(description="Key whose value is the schema.")


class SchemaSource(Model):
    """The fields that hold the text of a schema."""

    text: Annotated[str, Field(min_length=1, max_length=MAX_TEXT)] | None = Field(
        default=None, description="The schema as text."
    )
    config_map: ConfigMapKey | None = None


class SchemaReference(SchemaSource):
    """A schema that is imported. Set one of `text`, `configMap` and `version`."""

    name: Subject = Field(
        description=(
            "Name under which the schema is imported: the path of a Protobuf import, the `$ref` of"
            " a JSON schema, or the full name of an Avro type."
        )
    )
    subject: Subject | None = Field(
        default=None, description="Subject of the imported schema. Defaults to `name`."
    )
    version: int | None = Field(
        default=None,
        ge=1,
        le=2**31 - 1,
        description="Version of the subject, if someone else registers the schema.",
    )

    model_config = ConfigDict(
        json_schema_extra=rules(
            rule(
                "[has(self.text), has(self.configMap), has(self.version)].exists_one(x, x)",
                "a reference needs exactly one of text, configMap and version",
            )
        )
    )

    @model_validator(mode="after")
    def _has_one_source(self) -> Self:
        if [self.text, self.config_map, self.version].count(None) != 2:
            raise ValueError("a reference needs exactly one of text, configMap and version")
        return self


class TopicSchema(SchemaSource):
    """A schema of the topic's keys or values. Set either `text` or `configMap`."""

    part: Literal["key", "value"] = Field(
        default="value",
        description="Whether the schema describes keys or values. Defaults to value.",
    )
    type: Literal["avro", "protobuf", "json"] = Field(
        description="Format of the schema. One of avro, protobuf, json."
    )
    subject: Subject | None = Field(
        default=None,
        description=(
            "Subject of the schema. Defaults to TOPIC-key or TOPIC-value, in the schema context"
            " that `config` names. Required if `config` names another strategy than"
            " TopicNameStrategy."
        ),
    )
    references: list[SchemaReference] = Field(
        default=[],
        max_length=MAX_REFERENCES,
        description=(
            "The schemas that this schema imports, directly or indirectly, in any order. Each has"
            " one of `text`, `configMap` and `version`."
        ),
        json_schema_extra=BY_NAME,
    )

    model_config = ConfigDict(
        json_schema_extra=rules(
            rule("has(self.text) != has(self.configMap)", "a schema needs either text or configMap")
        )
    )

    @model_validator(mode="after")
    def _has_one_source(self) -> Self:
        if (self.text is None) == (self.config_map is None):
            raise ValueError("a schema needs either text or configMap")
        return self

    def list_config_maps(self) -> list[ConfigMapKey]:
        sources: list[SchemaSource] = [self, *self.references]
        return [one.config_map for one in sources if one.config_map]


class RegisteredSchema(Model):
    """The version in the registry that has a schema of `spec.schemas`."""

    subject: str = Field(max_length=255, description="Subject of the schema.")
    version: int = Field(description="Version of the subject.")
    id: int = Field(description="Schema ID, by which records name the schema.")
    guid: str = Field(max_length=64, description="GUID of the schema.")
    digest: str = Field(
        max_length=64,
        description="Hash of the declaration and of the versions of its ConfigMaps.",
    )
