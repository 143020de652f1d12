import assert from "node:assert/strict";
import { test } from "node:test";
import { FILES_MAX, STORED_BYTES_MAX } from "../src/limits.js";
import { ERRNO, Refusal } from "../src/machine/errors.js";
import { Content, FileSystem, Pipe, Quota, resolve } from "../src/machine/files.js";

test("a pipe behaves like a queue, and gives its bytes back to the quota", () => {
  const quota = new Quota();
  const [pipe, model] = [new Pipe(quota), []];
  let state = 1;
  const below = (limit) => (state = (state * 48271) % 0x7fffffff) % limit;
  for (let step = 0; step < 1000; step++) {
    const size = below(2 ** below(14));
    if (below(2)) assert.deepEqual([...pipe.read(size)], model.splice(0, size));
    else {
      const bytes = Uint8Array.from({ length: size }, () => below(256));
      pipe.write(bytes);
      model.push(...bytes);
    }
    assert.equal(pipe.isReady, model.length > 0);
  }
  pipe.read(Infinity);
  quota.take(STORED_BYTES_MAX);
  assert.throws(() => pipe.write(Uint8Array.of(1)), Refusal);
});

test("a hole in a file has zeros, and counts for the quota", () => {
  const content = new Content(new Quota());
  content.write(0, Uint8Array.of(1, 2, 3));
  content.resize(1);
  content.write(2, Uint8Array.of(9));
  assert.deepEqual([...content.read(0, 9)], [1, 0, 9]);
  assert.throws(() => content.write(2 ** 40, Uint8Array.of(1)), Refusal);
});

test("the library can't be changed, and the number of files is limited", () => {
  const files = new FileSystem({ "/lib/a": Uint8Array.of(1) });
  assert.throws(() => files.find(resolve("../../lib/./a")).write(0, Uint8Array.of(2)), { number: ERRNO.ACCES });
  assert.throws(() => files.remove("/lib/a"), { number: ERRNO.ACCES });
  assert.throws(() => Array.from({ length: FILES_MAX }, (_, at) => files.create(`/tmp/${at}`, null)), Refusal);
});
