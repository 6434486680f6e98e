import assert from 'node:assert/strict'
import { verifies } from '../../../src/security/keys/certificate.ts'
import { seededRng } from '../../../src/testing/random.ts'
import { seedTiers } from '../../kit/seed-tiers.ts'
import { KeysFixture, type Resident } from './fixtures.ts'

const SEEDS = Array.from({ length: 20 }, (_, i) => i + 1)
/** The interval between messages in each direction, in ms. */
const PACE = 400

interface Bounds {
  rotateAfter: number
  overlap: number
  clockSkew: number
}

/** Signed and encrypted messages in opposite directions, each checked after a delay. */
class Traffic {
  readonly #fixture: KeysFixture
  readonly #agent: Resident
  readonly #other: Resident
  readonly used = new Set<string>()
  arrived = 0

  constructor(fixture: KeysFixture, agent: Resident, other: Resident) {
    this.#fixture = fixture
    this.#agent = agent
    this.#other = other
  }

  async signed(text: string, delay: number): Promise<void> {
    const own = this.#agent.services.keys.own('worker')
    const bytes = Buffer.from(text)
    const signature = own.sign(bytes)
    const { id } = own.certificate
    this.used.add(id)
    await this.#fixture.world.sleep(delay)
    const { keys } = this.#other.services
    const certificate = keys.byId(id) ?? (await keys.of(this.#agent.peer, 'worker', { key: id }))
    assert.equal(certificate.id, id, 'the signature’s key is good and known')
    assert.ok(verifies(certificate, bytes, signature))
    this.arrived++
  }

  async sealed(delay: number): Promise<void> {
    const { id } = await this.#other.services.keys.of(this.#agent.peer, 'worker')
    await this.#fixture.world.sleep(delay)
    assert.ok(this.#agent.services.keys.ownById(id), 'a sealed message can be opened')
    this.arrived++
  }
}

describe('rotation under traffic', () => {
  for (const { seeds, label } of seedTiers(SEEDS, 3))
    it(`loses no message delayed by less than the overlap despite clock skew, and rejects expired keys ${label}`, async () => {
      for (const seed of seeds) {
        const { random } = seededRng(`rotation ${seed}`)
        const between = (least: number, most: number): number => Math.floor(least + random() * (most - least))
        const bounds: Bounds = {
          rotateAfter: between(4_000, 15_000),
          overlap: between(4_000, 10_000),
          clockSkew: 1_000
        }
        const fixture = new KeysFixture({ seed })
        const a = await fixture.start('a', bounds, ['worker'], between(-500, 500))
        const b = await fixture.start('b', bounds, [], between(-500, 500))
        const traffic = new Traffic(fixture, a, b)
        const delay = (): number => between(0, bounds.overlap - 2_000)
        const all: Promise<void>[] = []
        const rotations = 4
        const time = rotations * bounds.rotateAfter + 1_000
        const first = a.services.keys.own('worker').certificate
        for (let spent = 0; spent < time; spent += PACE) {
          all.push(traffic.signed(`message ${spent}`, delay()), traffic.sealed(delay()))
          if (random() < 0.02) a.services.keys.rotate('worker')
          await fixture.advance(PACE)
        }
        await fixture.run(Promise.all(all))
        assert.equal(traffic.arrived, all.length)
        assert.ok(traffic.used.size >= rotations, `seed ${seed}: ${traffic.used.size} keys in use`)
        await assert.rejects(b.services.keys.admit(first.blob), /has expired/)
        assert.equal(a.services.keys.ownById(first.id), undefined)
      }
    })
})
