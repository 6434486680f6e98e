import assert from 'node:assert/strict'
import { LogFixture } from './log-fixture.ts'

const SEGMENT = { segmentBytes: 256 }

function numbered(from: number, to: number): (readonly [number, string])[] {
  return Array.from({ length: to - from + 1 }, (_, i) => [from + i, `record ${from + i}`] as const)
}

async function filled(count: number, options = SEGMENT): Promise<LogFixture> {
  const fixture = new LogFixture()
  await fixture.open(options)
  for (const [, record] of numbered(1, count)) await fixture.add(record)
  return fixture
}

describe('a segment log', () => {
  it('numbers records from 1 and reads them from anywhere, over several segments and after a restart', async () => {
    const fixture = await filled(40)
    assert.ok(fixture.files.length > 3)
    assert.deepEqual(await fixture.records(), numbered(1, 40))
    assert.deepEqual(await fixture.records(23), numbered(23, 40))
    await fixture.reopen(SEGMENT)
    assert.equal(fixture.log.last, 40)
    await fixture.add('record 41')
    assert.deepEqual(await fixture.records(39), numbered(39, 41))
    assert.deepEqual(fixture.events, [])
  })

  it('shares one fdatasync among the records appended during the previous one', async () => {
    const fixture = new LogFixture()
    const log = await fixture.open()
    const begun = fixture.time.now
    const ended: [number, number][] = []
    for (let wave = 1; wave <= 3; wave++) {
      for (let i = 0; i < 100; i++) {
        log.append(Buffer.alloc(200))
        void log.sync().then(() => ended.push([wave, fixture.time.now - begun]))
      }
      await fixture.time.advance(0.4)
    }
    await fixture.time.advance(5)
    const times = (wave: number) => new Set(ended.filter((end) => end[0] === wave).map(([, at]) => at))
    // The second and third batches arrived during the first sync.
    assert.deepEqual([times(1), times(2), times(3)], [new Set([1]), new Set([2]), new Set([2])])
    assert.equal(ended.length, 300)
    assert.deepEqual(
      ended.map(([wave]) => wave),
      ended.map(([wave]) => wave).sort()
    )
  })

  it('drops only segments that lie entirely before the index', async () => {
    const fixture = await filled(40)
    await fixture.run(fixture.log.dropBefore(20))
    const { first } = fixture.log
    assert.ok(first > 10 && first <= 20, `${first}`)
    assert.deepEqual(await fixture.records(), numbered(first, 40))
    fixture.crash()
    await fixture.open(SEGMENT)
    assert.equal(fixture.log.first, first)
    assert.deepEqual(await fixture.records(), numbered(first, 40))
  })

  it('finishes reading a segment that is dropped meanwhile', async () => {
    const fixture = await filled(40)
    const reading = fixture.log.read(1)
    await fixture.run(reading.next())
    await fixture.run(fixture.log.dropBefore(40))
    const second = await fixture.run(reading.next())
    assert.equal(second.value?.[0], 2)
  })
})
