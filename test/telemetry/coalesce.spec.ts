import assert from 'node:assert/strict'
import { Coalescer } from '../../src/telemetry/coalesce.ts'
import { World } from '../../src/testing/world.ts'

describe('Coalescer', () => {
  it('reports at once and then once a second, for a bounded number of keys', async () => {
    const world = new World()
    const { clock } = await world.place('a')
    const coalescer = new Coalescer(clock)
    const told: string[] = []
    const note = (key: string): void => coalescer.note(key, 1, (count) => told.push(`${key} ${count}`))
    for (let i = 0; i < 5; i++) note('same')
    assert.deepEqual(told.splice(0), ['same 1'])
    await world.time.advance(1_000)
    assert.deepEqual(told.splice(0), ['same 4'])
    for (let i = 0; i < 5_000; i++) note(`made up ${i}`)
    assert.equal(told.splice(0).length, 999)
    await world.time.advance(3_000)
    note('made up 4999')
    assert.deepEqual(told, ['made up 4999 1'])
  })
})
