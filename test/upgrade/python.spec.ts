import assert from 'node:assert/strict'
import { readFixture, versionsOf } from '../../scripts/upgrade/fixtures.ts'
import { startShop, TYPES, voterWithGateway } from '../../scripts/upgrade/scenarios/python.ts'
import { freePort } from '../kit/free-port.ts'
import { needs } from '../kit/programs.ts'
import { ROOT } from '../kit/project.ts'
import { until } from '../kit/until.ts'
import { Upgrade, WAIT } from './kit.ts'

const RESULT = [true, true, 'No funds. 51', ['a', 'b'], 42]
const EFFECTS = { confirmed: ['ship'], declined: ['shred', 'release True'], 'half-undone': ['release True'] }

for (const version of versionsOf('python')) {
  needs('package-python').describe(`jobs that a Python worker of ${version} has begun`, () => {
    it('finish or are undone with their stored values and errors, and repeat no step', async () => {
      const fixture = readFixture('python', version)
      await using upgrade = new Upgrade(fixture)
      const port = await freePort()
      const { jobs } = await upgrade.start(await upgrade.unpack(fixture.files), voterWithGateway(port))
      await using shop = startShop(ROOT, port)
      for (const type of TYPES) {
        const result = (outcome: string) => jobs.result('shop', `${type}-${outcome}`, WAIT)
        await jobs.notify('shop', `${type}-confirmed`, 'confirm', true, WAIT)
        await jobs.notify('shop', `${type}-declined`, 'confirm', false, WAIT)
        assert.deepEqual(await result('confirmed'), RESULT)
        for (const outcome of ['declined', 'half-undone'])
          await assert.rejects(result(outcome), /The customer has declined/)
        for (const [outcome, effects] of Object.entries(EFFECTS)) {
          const id = `${type}-${outcome}`
          await until(`the last effect of ${id}`, () => shop.effectsOf(id).includes(effects.at(-1)!))
          assert.deepEqual(shop.effectsOf(id), effects, id)
        }
      }
    })
  })
}
