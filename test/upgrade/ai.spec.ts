import assert from 'node:assert/strict'
import { readFixture, versionsOf } from '../../scripts/upgrade/fixtures.ts'
import { CALLS, deploy, INSTRUCTIONS, type JobType, VOTER } from '../../scripts/upgrade/scenarios/ai.ts'
import { durable } from '../../src/ai/index.ts'
import type { Node, NodeEvent } from '../../src/index.ts'
import { record } from '../kit/record.ts'
import { Effects, Upgrade, WAIT } from './kit.ts'

type Outcome = [result: unknown, effects: string[]]

const published = (id: string): Outcome => [`stored ${id}`, [`publish stored ${id}`]]
const continued = (id: string): Outcome => [`new ${id}`, ['model']]

/** What each job does after the upgrade. The model's answers start with "stored" if the release has received them. */
const OUTCOMES: Record<JobType, (id: string) => Outcome> = {
  answer: published,
  'answer-of-vendor': published,
  tool: published,
  'tool-of-vendor': published,
  'open-tool': continued,
  'open-tool-of-vendor': continued,
  'fallback-model': (id) => [`stored ${id}`, []],
  'fallback-text': () => ['none', []],
  booked: () => ['ERR_ABORTED', ['refund', 'release']],
  'half-undone': () => ['ERR_ABORTED', ['release']],
  child: (id) => [`new ${id} found`, ['research', 'model']],
  chat: () => [
    ['stored one', 'new two search two'],
    ['model', 'search two', 'model']
  ]
}
const WITH_EDITS: JobType[] = ['answer', 'answer-of-vendor', 'tool', 'tool-of-vendor', 'open-tool', 'booked']
const REPLAY_WARNINGS = ['job-replay-changed', 'job-request-changed', 'job-steps-unreached']

for (const version of versionsOf('ai')) {
  for (const isEdited of [false, true]) {
    describe(`calls of the AI SDK that ${version} has stored${isEdited ? ', with edited instructions' : ''}`, () => {
      const effects = new Effects()
      let upgrade: Upgrade
      let node: Node
      let events: readonly NodeEvent[]

      async function finish(type: JobType, id: string): Promise<Outcome> {
        if (type === 'booked') await node.jobs.cancel('worker', id, WAIT)
        else if (type !== 'child' && type !== 'half-undone') await node.jobs.notify('worker', id, 'go', null, WAIT)
        return [await node.jobs.result('worker', id, WAIT).catch(({ code }) => code), effects.of(id)]
      }

      before(async () => {
        const fixture = readFixture('ai', version)
        upgrade = new Upgrade(fixture)
        node = await upgrade.start(await upgrade.unpack(fixture.files), VOTER)
        events = record(node.events()).all
        const instructions = isEdited ? 'Be thorough.' : INSTRUCTIONS
        await deploy(node, { durable, writer: 'new', instructions, did: effects.did, interruption: async () => {} })
      })
      after(() => upgrade.cleanup.disposeAsync())

      for (const type of isEdited ? WITH_EDITS : (Object.keys(OUTCOMES) as JobType[])) {
        it(`finish the job "${type}" without repeating a request or a tool`, async () => {
          const ids = CALLS.map((call) => `${type}/${call}`)
          const outcomes = await Promise.all(ids.map((id) => finish(type, id)))
          for (const [i, id] of ids.entries()) {
            // 0.4.0 named the steps of an unnamed call after its request, so an edit may fail the job.
            const mayDiverge = isEdited && version === '0.4.0' && id.endsWith('-unnamed')
            if (mayDiverge && outcomes[i]![0] === 'ERR_REPLAY_DIVERGED') assert.deepEqual(effects.of(id), [], id)
            else assert.deepEqual(outcomes[i], OUTCOMES[type](id), id)
          }
          if (!isEdited)
            assert.deepEqual(
              events.filter(({ kind }) => REPLAY_WARNINGS.includes(kind)),
              []
            )
        })
      }
    })
  }
}
