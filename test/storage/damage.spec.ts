import assert from 'node:assert/strict'
import { crc32 } from 'node:zlib'
import { HEADER_BYTES, sealRecord } from '../../src/storage/log/record.ts'
import { LogFixture } from './log-fixture.ts'

const RECORD = 'x'.repeat(76)
/** The report for a truncated file. */
const END = { bytes: 0 } as const
/** The size of a record on disk. */
const RECORD_BYTES = HEADER_BYTES + RECORD.length

/** Fully synced but without an end marker, as after a crash. */
async function filled(groups: number, records = 1): Promise<LogFixture> {
  const fixture = new LogFixture()
  await fixture.open()
  for (let i = 0; i < groups; i++) await fixture.add(...Array.from({ length: records }, () => RECORD))
  fixture.crash()
  return fixture
}

/** The offset of a record in the log's first file. */
function offsetOf(index: number): number {
  return HEADER_BYTES + (index - 1) * RECORD_BYTES
}

async function indices(fixture: LogFixture): Promise<number[]> {
  return (await fixture.records()).map(([index]) => index)
}

describe('a damaged log', () => {
  const parts: [string, at: number, length: number][] = [
    ['magic', 0, 4],
    ['checksum', 4, 4],
    ['length', 8, 4],
    ['index', 16, 8],
    ['payload', HEADER_BYTES + 10, 1],
    ['end, and the next one’s beginning', RECORD_BYTES - 5, 10]
  ]
  for (const [part, at, length] of parts) {
    it(`is refused if a record's ${part} is damaged, and keeps all other records in a repair`, async () => {
      const fixture = await filled(10)
      const [file] = fixture.files
      fixture.disk.damage(file!, offsetOf(4) + at, length)
      const damage = await fixture.repair()
      const lost = at + length > RECORD_BYTES ? [4, 5] : [4]
      const kept = [1, 2, 3, 4, 5, 6, 7, 8, 9, 10].filter((index) => !lost.includes(index))
      assert.deepEqual(await indices(fixture), kept)
      const offset = offsetOf(4)
      const bytes = lost.length * RECORD_BYTES
      assert.deepEqual(damage, [{ file, offset, bytes }])
      assert.equal(fixture.disk.files().get(`${file}.${offset}.corrupt`), bytes)
      await fixture.add(RECORD)
      await fixture.reopen()
      assert.deepEqual(await indices(fixture), [...kept, 11])
      assert.equal(fixture.events.length, 0)
    })
  }

  it('keeps the records of a segment whose header is damaged', async () => {
    const fixture = await filled(5)
    fixture.disk.damage(fixture.files[0]!, 0, HEADER_BYTES)
    const damage = await fixture.repair()
    assert.deepEqual(await indices(fixture), [1, 2, 3, 4, 5])
    assert.deepEqual(
      damage.map(({ offset, bytes }) => [offset, bytes]),
      [[0, HEADER_BYTES]]
    )
  })

  for (const bytes of [0, 10]) {
    it(`needs a repair if a file was cut off to ${bytes} bytes`, async () => {
      const fixture = new LogFixture()
      await fixture.open({ segmentBytes: 1 })
      for (let i = 0; i < 3; i++) await fixture.add(RECORD)
      await fixture.run(fixture.log.close())
      const [, file] = fixture.files
      const handle = await fixture.run(fixture.disk.attach(fixture.time.clock()).open(file!))
      await fixture.run(handle.truncate(bytes))
      const damage = await fixture.repair()
      assert.deepEqual(await indices(fixture), [1, 3])
      assert.deepEqual(damage, [{ file, offset: 0, bytes }])
      await fixture.reopen()
      assert.deepEqual(await indices(fixture), [1, 3])
      assert.deepEqual(fixture.events, [])
    })
  }

  for (const [what, lives] of [
    ['the end of a log that ended in good order', 1],
    ['a file that has a successor', 3]
  ] as const) {
    it(`detects truncation between two records at ${what}`, async () => {
      const fixture = new LogFixture()
      await fixture.open()
      for (let life = 0; life < lives; life++) {
        await fixture.add(RECORD, RECORD, RECORD)
        await fixture.reopen()
      }
      await fixture.run(fixture.log.close())
      const [file] = fixture.files
      const handle = await fixture.run(fixture.disk.attach(fixture.time.clock()).open(file!))
      await fixture.run(handle.truncate(offsetOf(3)))
      const damage = await fixture.repair()
      const all = Array.from({ length: 3 * lives }, (_, i) => i + 1)
      const kept = all.filter((index) => index !== 3)
      assert.deepEqual(await indices(fixture), kept)
      assert.deepEqual(damage, [{ ...END, file, offset: offsetOf(3) }])
      await fixture.add(RECORD)
      await fixture.reopen()
      assert.deepEqual(await indices(fixture), [...kept, 3 * lives + 1])
      assert.equal(fixture.events.length, 0)
    })
  }

  it('detects a segment truncated to its header', async () => {
    const fixture = await filled(2)
    await fixture.open()
    await fixture.add(RECORD)
    await fixture.run(fixture.log.close())
    const [file] = fixture.files
    const handle = await fixture.run(fixture.disk.attach(fixture.time.clock()).open(file!))
    await fixture.run(handle.truncate(HEADER_BYTES))
    const damage = await fixture.repair()
    assert.deepEqual(await indices(fixture), [3])
    assert.deepEqual(damage, [{ ...END, file, offset: HEADER_BYTES }])
  })

  it('cannot detect truncation between the last records after a crash', async () => {
    const fixture = await filled(4)
    const handle = await fixture.run(fixture.disk.attach(fixture.time.clock()).open(fixture.files[0]!))
    await fixture.run(handle.truncate(offsetOf(4)))
    await fixture.open()
    assert.deepEqual(await indices(fixture), [1, 2, 3])
    assert.deepEqual(fixture.events, [])
  })

  it('cuts a torn tail silently, wherever the write stopped', async () => {
    for (let bytes = 1; bytes < RECORD_BYTES; bytes++) {
      const fixture = await filled(3)
      const handle = await fixture.run(fixture.disk.attach(fixture.time.clock()).open(fixture.files[0]!))
      await fixture.run(handle.truncate(offsetOf(3) + bytes))
      await fixture.open()
      assert.deepEqual([await indices(fixture), fixture.events], [[1, 2], []])
    }
  })

  it('is refused if garbage lies between intact records of the last write', async () => {
    const fixture = await filled(1, 5)
    fixture.disk.damage(fixture.files[0]!, offsetOf(3), RECORD_BYTES)
    await fixture.repair()
    assert.deepEqual(await indices(fixture), [1, 2, 4, 5])
  })

  it('reports damage once that appears while it is open, and fails a strict reader', async () => {
    const fixture = await filled(3)
    await fixture.open()
    fixture.disk.damage(fixture.files[0]!, offsetOf(2) + 30, 1)
    assert.deepEqual(await indices(fixture), [1, 3])
    await assert.rejects(fixture.run(fixture.log.read(2, true).next()), { code: 'ERR_CORRUPT' })
    assert.deepEqual(
      fixture.events.map(({ offset }) => offset),
      [offsetOf(2)]
    )
  })

  it('cuts a tail that ends in garbage, and reports it', async () => {
    const fixture = await filled(5)
    fixture.disk.damage(fixture.files[0]!, offsetOf(5) + 40, RECORD_BYTES - 40)
    await fixture.open()
    assert.deepEqual(await indices(fixture), [1, 2, 3, 4])
    assert.deepEqual(
      fixture.events.map(({ offset }) => offset),
      [offsetOf(5)]
    )
    await fixture.add('again')
    assert.equal((await fixture.records(5))[0]?.[1], 'again')
  })

  it('discards and sets aside the records after a hole in the last group', async () => {
    const fixture = await filled(1, 5)
    const handle = await fixture.run(fixture.disk.attach(fixture.time.clock()).open(fixture.files[0]!))
    await fixture.run(handle.write(Buffer.alloc(RECORD_BYTES), offsetOf(3)))
    await fixture.open()
    assert.deepEqual(await indices(fixture), [1, 2])
    assert.deepEqual(
      fixture.events.map(({ offset, bytes }) => [offset, bytes]),
      [[offsetOf(3), 3 * RECORD_BYTES]]
    )
  })

  it('does not mistake a damaged payload for a record', async () => {
    const fixture = await filled(2)
    await fixture.open()
    const forged = Buffer.alloc(2 * HEADER_BYTES)
    sealRecord(forged, 0, 1_000, 1, forged.length)
    await fixture.add(RECORD)
    const [file] = fixture.files.slice(-1)
    fixture.log.append(forged)
    await fixture.add(RECORD, RECORD)
    await fixture.add(RECORD)
    await fixture.run(fixture.log.close())
    const end = fixture.disk.files().get(file!)!
    fixture.disk.damage(file!, end - 3 * RECORD_BYTES - 3 * HEADER_BYTES + 4, 4)
    const damage = await fixture.repair()
    assert.deepEqual(await indices(fixture), [1, 2, 3, 5, 6, 7])
    assert.equal(damage.length, 1)
  })

  it('is left unchanged if a newer version wrote it', async () => {
    const fixture = await filled(1)
    const disk = fixture.disk.attach(fixture.time.clock())
    const [file] = fixture.files
    const handle = await fixture.run(disk.open(file!))
    const header = Buffer.from(await fixture.run(handle.read(0, HEADER_BYTES)))
    header.writeUInt32LE(3, 8)
    header.writeUInt32LE(crc32(header.subarray(8)), 4)
    await fixture.run(handle.write(header, 0))
    await assert.rejects(fixture.open(), { code: 'ERR_STORAGE', message: /newer version \(format 3/ })
    assert.deepEqual(fixture.files, [file])
  })
})
