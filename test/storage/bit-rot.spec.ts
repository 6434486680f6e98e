import assert from 'node:assert/strict'
import { RestartableStore } from './restartable-store.ts'

function change(key: string, value: string) {
  return [{ key, value: Buffer.from(value) }]
}

function text(value: Uint8Array | undefined): string {
  return Buffer.from(value ?? []).toString()
}

/** A store whose first file holds a long value followed by other records. */
async function rotten(): Promise<RestartableStore> {
  const lives = new RestartableStore(1)
  await lives.open()
  await lives.run(lives.write(change('before', 'intact')))
  const [file] = lives.disk.files().keys()
  const at = lives.disk.files().get(file!)!
  await lives.run(lives.write(change('rotten', 'x'.repeat(300))))
  await lives.run(lives.write(change('behind', 'intact')))
  lives.disk.damage(file!, at + 100, 10)
  return lives
}

describe('a store corrupted while it is open', () => {
  it('never returns a corrupt value and still serves the others', async () => {
    const lives = await rotten()
    await assert.rejects(lives.run(lives.store.get('rotten')), { code: 'ERR_CORRUPT' })
    assert.equal(text(await lives.run(lives.store.get('behind'))), 'intact')
    await lives.run(lives.write(change('rotten', 'new')))
    assert.equal(text(await lives.run(lives.store.get('rotten'))), 'new')
  })

  it('reports damage that compaction finds, and keeps the segment until the key has a new value', async () => {
    const lives = await rotten()
    for (let i = 0; i < 40; i++) await lives.run(lives.write(change('filler', `${i}${'.'.repeat(400)}`)))
    await lives.time.advance(100)
    assert.equal(lives.events.length, 1)
    const { file, message } = lives.events[0]!
    assert.match(message!, /phoenix data repair/)
    for (const key of ['before', 'behind']) assert.equal(text(await lives.run(lives.store.get(key))), 'intact')
    await assert.rejects(lives.run(lives.store.get('rotten')), { code: 'ERR_CORRUPT' })
    await lives.run(lives.write(change('rotten', 'new')))
    await lives.time.advance(100)
    assert.ok(!lives.disk.files().has(`store/${file}`))
  })
})
