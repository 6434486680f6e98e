import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { GROUP_ID_BYTES } from '../../../protocols/sealed/constants.ts'
import { GroupSecrets } from '../../../src/security/sealed/group-secrets.ts'
import { systemClock } from '../../../src/system/clock.ts'
import { systemRng } from '../../../src/system/random.ts'
import { PlainKeys } from '../channel/fixtures.ts'

const group = { agent: 'planner', topic: 'orders.new' }

/** Returns a factory of hosts that call each other directly. */
function hosts() {
  const all = new Map<string, GroupSecrets>()
  return async (reads: (reader: string, topic: string) => boolean = () => true) => {
    const keys = await PlainKeys.create()
    const self = keys.peer
    const secrets = new GroupSecrets({
      self,
      clock: systemClock,
      rng: systemRng,
      keys,
      root: randomBytes(32),
      rotateAfter: 3_600_000,
      ask: (peer, question) => {
        if (question.kind === 'ask') return all.get(peer)!.give(self, question)
        assert(question.kind === 'leave')
        all.get(peer)!.left(self, question)
        return Promise.resolve({ kind: 'left' })
      },
      refusal: () => undefined,
      refused: () => {},
      reads
    })
    all.set(self, secrets)
    return { self, keys, secrets }
  }
}

describe('group keys', () => {
  it('are separate per publisher even if ids collide', async () => {
    const open = hosts()
    const [reader, thief, honest] = [await open(), await open(), await open()]
    const { id, key } = honest.secrets.next(group)
    assert.equal(id.length, GROUP_ID_BYTES)
    const take = (peer: string): Promise<Uint8Array> => reader.secrets.take('clerk', peer, group, id)
    assert.notDeepEqual(await take(thief.self), key)
    assert.deepEqual(await take(honest.self), key)
  })

  it('rotate when a reader leaves, however many keys it has fetched [slow]', async () => {
    const open = hosts()
    const left = new Set<string>()
    const [publisher, reader] = [await open(), await open((_, topic) => !left.has(topic))]
    const { id } = publisher.secrets.next(group)
    await reader.secrets.take('clerk', publisher.self, group, id)
    const busy = { agent: 'planner', topic: 'orders.busy' }
    for (let i = 0; i < 4_100; i++)
      await reader.secrets.take('clerk', publisher.self, busy, randomBytes(GROUP_ID_BYTES))
    assert.deepEqual(publisher.secrets.next(group).id, id)
    left.add(group.topic)
    reader.secrets.releaseUnread('clerk')
    assert.notDeepEqual(publisher.secrets.next(group).id, id)
  })

  it('are rate-limited by reader certificates per host', async () => {
    const open = hosts()
    const [publisher, reader, other] = [await open(), await open(), await open()]
    const { id } = publisher.secrets.next(group)
    const ask = async ({ self, keys }: typeof reader, certificate = keys.own('clerk').certificate.blob) =>
      publisher.secrets.give(self, { kind: 'ask', ...group, id, certificate }).then(
        ({ kind }) => kind,
        ({ code }) => code
      )
    assert.equal(await ask(reader), 'key')
    const answers = new Set<string>()
    for (let i = 0; i < 600; i++) answers.add(await ask(reader, Buffer.from(`certificate ${i}`)))
    assert.deepEqual([...answers], ['ERR_UNTRUSTED', 'ERR_LIMIT'])
    assert.equal(await ask(reader), 'key', 'a known reader may keep asking')
    assert.equal(await ask(other), 'key')
  })
})
