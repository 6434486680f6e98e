import assert from 'node:assert/strict'
import { type Fault, fuzz, replayInput } from '../../scripts/fuzz/campaign.ts'
import { nodeForJazzer } from '../../scripts/fuzz/glibc.ts'

const url = new URL('./faulty.ts', import.meta.url).href

describe('a campaign [slow]', function () {
  this.timeout(600_000)

  let node: readonly string[]
  before(function () {
    const found = nodeForJazzer()
    if (found === undefined) this.skip()
    node = found
  })

  async function faultsOf(
    names: readonly string[],
    limits: { ms?: number; runs?: number; hang?: number; memory?: number }
  ): Promise<(Fault | undefined)[]> {
    const faults: (Fault | undefined)[] = []
    await fuzz({ node, names, url, ms: 100_000, ...limits }, ({ name, fault }) => {
      assert.equal(name, names[faults.length])
      faults.push(fault)
    })
    return faults
  }

  it('finds inputs that crash or hang a decoder', async () => {
    const [crash, hang] = await faultsOf(['crashes behind the fourth door', 'hangs'], { hang: 1_000 })
    assert.match(crash!.text, /nobody was to come here/)
    assert.deepEqual([...crash!.input!.subarray(0, 4)], [0xc1, 0x07, 0x99, 0x5a])
    assert.match(hang!.text, /timeout/)
    assert.equal(hang!.input![0], 0x68)
  })

  it('detects excessive and growing memory use, then continues with the next decoder', async () => {
    const names = ['takes all memory', 'keeps what it reads', 'sound']
    const [memory, growth, sound] = await faultsOf(names, { runs: 1_000, memory: 768 })
    assert.match(memory!.text, /out-of-memory/)
    assert.ok(memory!.input!.length > 0)
    assert.match(growth!.text, /retained memory grew by \d+ MiB/)
    assert.equal(replayInput('a', growth!.input), 'npm run fuzz -- --only "a"')
    assert.equal(sound, undefined)
  })

  it("does not count its caller's memory towards the limit", async () => {
    const ballast = Buffer.alloc(800 * 2 ** 20, 1)
    // libFuzzer checks the limit once per second.
    assert.deepEqual(await faultsOf(['sound'], { ms: 1_500, memory: 768 }), [undefined])
    assert.equal(ballast.at(-1), 1)
  })
})
