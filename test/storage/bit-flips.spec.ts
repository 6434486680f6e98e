import assert from 'node:assert/strict'
import type { MeshError } from '../../protocols/errors.ts'
import type { Disk } from '../../src/base/ports.ts'
import { readCheckedFile, writeCheckedFile } from '../../src/storage/folder/checked-file.ts'
import { repairDisk, verifyDisk } from '../../src/storage/folder/integrity.ts'
import { openStore } from '../../src/storage/store/store.ts'
import { SimulatedDisk } from '../../src/testing/disk.ts'
import { VirtualTime } from '../../src/testing/time.ts'

const WRITES = [
  ['alice', 'balance 1000'],
  ['deleted', 'must not return'],
  ['alice', 'balance 5'],
  ['deleted', undefined],
  ['bob', 'old'],
  // Covers a whole sector, as a torn write would.
  ['bob', '\0'.repeat(800)]
] as const
const EXPECTED = { alice: 'balance 5', bob: '\0'.repeat(800), mark: '17' }

/** A store of several segments and a checksummed file. Every write was acknowledged. */
async function smallStore(closed: boolean): Promise<Disk> {
  const disk = new SimulatedDisk(() => 0, { syncLatency: [0, 0] }).attach(new VirtualTime().clock())
  await writeCheckedFile(disk, 'mark', Buffer.from('17'))
  const store = await openStore(disk, { segmentBytes: 150 })
  for (const [key, text] of WRITES) await store.write([{ key, value: text === undefined ? text : Buffer.from(text) }])
  if (closed) await store.close()
  return disk
}

async function contents(disk: Disk): Promise<object> {
  const found: Record<string, string> = { mark: String(await readCheckedFile(disk, 'mark')) }
  for await (const [key, value] of (await openStore(disk)).entries('')) found[key] = Buffer.from(value).toString()
  return found
}

describe('a flipped bit in any byte of a store [slow]', () => {
  for (const closed of [true, false]) {
    it(`is ERR_CORRUPT after ${closed ? 'a clean stop' : 'a crash'}, and a repair makes the store usable`, async () => {
      assert.deepEqual(await contents(await smallStore(closed)), EXPECTED)
      const sample = await smallStore(closed)
      const names = await sample.list()
      assert.ok(names.length >= 3)
      for (const name of names) {
        const { size } = await sample.open(name)
        for (let at = 0; at < size; at++) {
          const where = `byte ${at} of ${name}`
          const disk = await smallStore(closed)
          const file = await disk.open(name)
          await file.write(
            (await file.read(at, 1)).map((byte) => byte ^ (1 << (at % 8))),
            at
          )
          const named = ({ code, message }: MeshError): boolean => code === 'ERR_CORRUPT' && message.includes(name)
          await assert.rejects(contents(disk), named, where)
          assert.deepEqual(
            (await repairDisk(disk)).map(({ file }) => file),
            [name],
            where
          )
          assert.ok('alice' in (await contents(disk)), where)
          assert.deepEqual(await verifyDisk(disk), [], where)
        }
      }
    })
  }
})
