import assert from 'node:assert/strict'
import { readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { FEATURES } from '../../scripts/test/features.ts'
import { select } from '../../scripts/test/selection.ts'
import { type Tier, titlesInTier } from '../../scripts/test/tiers.ts'
import { temporaryFolder } from '../kit/folder.ts'

const SCENARIOS = 'test/simulation/scenarios.spec.ts'
const UNIT_TESTS = 'test/base/core/bounded-queue.spec.ts'
/** These test the project as a whole, and are selected by path. */
const OF_NO_FEATURE =
  /^test\/(bench|docs|documents|examples|fuzz|package|quickstart|scripts|simulation|types|upgrade)\b/

const filesOf = (...words: string[]): string[] => select({ words, tier: 'all' }).map(({ file }) => file)

function titlesOf(words: string[], tier: Tier, titles: string[], of = SCENARIOS): string[] {
  const pattern = new RegExp(select({ words, tier }).find(({ file }) => file === of)!.titles)
  return titles.filter((title) => pattern.test(title))
}

describe('the selection of tests [fast]', () => {
  it('puts each unit test in exactly one tier, by default the fast one', () => {
    const fast = ['a slow consumer', 'two\nlines']
    const slow = ['a suite [slow] a test', 'two\nlines [slow]']
    assert.deepEqual(titlesOf([], 'fast', [...fast, ...slow], UNIT_TESTS), fast)
    assert.deepEqual(titlesOf([], 'slow', [...fast, ...slow], UNIT_TESTS), slow)
    assert.deepEqual(titlesOf([], 'all', [...fast, ...slow], UNIT_TESTS), [...fast, ...slow])
  })

  it('puts each integration test in exactly one tier, by default the slow one', () => {
    const fast = ['a suite [fast] a test', 'two\nlines [fast]']
    const slow = ['a fast consumer', 'a suite [fast] a test [slow]', 'a suite [slow] a test [fast]']
    assert.deepEqual(titlesOf([], 'fast', [...fast, ...slow]), fast)
    assert.deepEqual(titlesOf([], 'slow', [...fast, ...slow]), slow)
    assert.deepEqual(titlesOf([], 'medium', [...fast, ...slow]), [...fast, 'a fast consumer'])
  })

  it('leaves a file to the slow tier if it starts a node or a process, also through helpers', async () => {
    await using folder = await temporaryFolder()
    const files = {
      node: 'await createNode()',
      process: "import { fork } from 'node:child_process'",
      helper: "import './indirect.ts'\nexport * from './node.ts'",
      indirect: "import {\n  a,\n  type B\n} from './helper.ts'",
      mark: "export const mark = ' [fast]'",
      marked: "import './node.ts'\nimport { mark } from './mark.ts'",
      types: "import type { B } from './helper.ts'",
      broken: "import './missing.ts'"
    }
    const pathOf = (name) => join(folder.path, `${name}.ts`)
    for (const [name, text] of Object.entries(files)) writeFileSync(pathOf(name), text)
    const omitted = Object.keys(files).filter((name) => titlesInTier(pathOf(name), 'fast') === undefined)
    assert.deepEqual(omitted, ['node', 'process', 'helper', 'indirect'])
    for (const name of omitted) assert.equal(titlesInTier(pathOf(name), 'slow'), '')
  })

  it('finds the tests of a feature in other folders, and its simulations by title', () => {
    const files = filesOf('pubsub')
    assert.ok(files.includes('test/pubsub/gaps.spec.ts'))
    assert.ok(files.includes('test/integration/replicated-topics.spec.ts'))
    assert.ok(!files.includes('test/integration/replicated-jobs.spec.ts'))
    const titles = ['queue-groups holds [fast]', 'queue-groups holds [slow]', 'raft holds [fast]']
    assert.deepEqual(titlesOf(['pubsub'], 'fast', titles), ['queue-groups holds [fast]'])
  })

  it('takes any other word as part of a path', () => {
    assert.deepEqual(filesOf('./test/pubsub/gaps.spec.ts'), ['test/pubsub/gaps.spec.ts'])
    assert.deepEqual(filesOf('no-such-test'), [])
  })

  it('has a feature for each folder of src/, and for each file that tests one', () => {
    const folders = readdirSync('src', { withFileTypes: true }).filter((entry) => entry.isDirectory())
    assert.deepEqual(Object.keys(FEATURES).sort(), folders.map(({ name }) => name).sort())
    const ofFeatures = filesOf(...Object.keys(FEATURES))
    const others = filesOf().filter((file) => !ofFeatures.includes(file) && !OF_NO_FEATURE.test(file))
    assert.deepEqual(others, [], 'Add a word of each path to scripts/test/features.ts.')
  })
})
