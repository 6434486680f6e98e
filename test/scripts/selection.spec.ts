import assert from 'node:assert/strict'
import { readdirSync } from 'node:fs'
import { FEATURES } from '../../scripts/test/features.ts'
import { select, type Tier } from '../../scripts/test/selection.ts'

const SCENARIOS = 'test/simulation/scenarios.spec.ts'
/** These test the project as a whole, and are selected by path. */
const OF_NO_FEATURE =
  /^test\/(bench|docs|documents|examples|fuzz|package|quickstart|scripts|simulation|types|upgrade)\b/

const filesOf = (...words: string[]): string[] => select({ words, tier: 'all' }).map(({ file }) => file)

function titlesOf(words: string[], tier: Tier, titles: string[]): string[] {
  const pattern = new RegExp(select({ words, tier }).find(({ file }) => file === SCENARIOS)!.titles)
  return titles.filter((title) => pattern.test(title))
}

describe('the selection of tests', () => {
  it('puts each test in exactly one tier', () => {
    const fast = ['a slow consumer', 'two\nlines']
    const slow = ['a suite [slow] a test', 'two\nlines [slow]']
    assert.deepEqual(titlesOf([], 'fast', [...fast, ...slow]), fast)
    assert.deepEqual(titlesOf([], 'slow', [...fast, ...slow]), slow)
    assert.deepEqual(titlesOf([], 'all', [...fast, ...slow]), [...fast, ...slow])
  })

  it('finds the tests of a feature in other folders, and its simulations by title', () => {
    const files = filesOf('pubsub')
    assert.ok(files.includes('test/pubsub/gaps.spec.ts'))
    assert.ok(files.includes('test/integration/replicated-topics.spec.ts'))
    assert.ok(!files.includes('test/integration/replicated-jobs.spec.ts'))
    const titles = ['queue-groups holds', 'queue-groups holds [slow]', 'raft holds']
    assert.deepEqual(titlesOf(['pubsub'], 'fast', titles), ['queue-groups holds'])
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
