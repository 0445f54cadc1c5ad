// Confluent's JavaScript serializers. The testkit's registry_clients.py describes the requests.
const readline = require("node:readline");
const protobuf = require("@bufbuild/protobuf");
const { FileDescriptorSetSchema } = require("@bufbuild/protobuf/wkt");
const sr = require("@confluentinc/schemaregistry");

const { VALUE } = sr.SerdeType;
const DESERIALIZERS = {
  AVRO: sr.AvroDeserializer,
  JSON: sr.JsonDeserializer,
  PROTOBUF: sr.ProtobufDeserializer,
};

function writeProtobuf(client, { topic, descriptors, value }) {
  const files = protobuf.fromBinary(FileDescriptorSetSchema, Buffer.from(descriptors, "base64"));
  const order = protobuf.createFileRegistry(files).getMessage("shop.Order");
  const serializer = new sr.ProtobufSerializer(client, VALUE, { autoRegisterSchemas: true });
  serializer.registry.add(order);
  return serializer.serialize(topic, protobuf.fromJson(order, value));
}

async function writeAvroOrJson(client, { topic, type, order, item, reference, value }) {
  const referenced = { schemaType: type, schema: item };
  await client.register(reference, referenced, false);
  const version = await client.getVersion(reference, referenced, false, false);
  const references = [{ name: reference, subject: reference, version }];
  const id = await client.register(`${topic}-value`, { schemaType: type, schema: order, references });
  const Serializer = type === "AVRO" ? sr.AvroSerializer : sr.JsonSerializer;
  return new Serializer(client, VALUE, { useSchemaId: id, validate: true }).serialize(topic, value);
}

async function handle(request) {
  const client = new sr.SchemaRegistryClient({ baseURLs: request.urls, retriesWaitMs: 10 });
  if (request.command === "write") {
    const write = request.type === "PROTOBUF" ? writeProtobuf : writeAvroOrJson;
    return (await write(client, request)).toString("base64");
  }
  const deserializer = new DESERIALIZERS[request.type](client, VALUE, { validate: true });
  return deserializer.deserialize(request.topic, Buffer.from(request.data, "base64"));
}

readline.createInterface({ input: process.stdin }).on("line", async (line) => {
  const reply = await handle(JSON.parse(line)).then(
    (result) => ({ result }),
    (error) => ({ error: error.stack }),
  );
  console.log(JSON.stringify(reply, (key, value) => (key === "$typeName" ? undefined : value)));
});
