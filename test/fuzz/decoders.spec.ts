import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { fuzz, replayInput } from '../../scripts/fuzz/campaign.ts'
import { readCorpus } from '../../scripts/fuzz/corpus.ts'
import { nodeForJazzer } from '../../scripts/fuzz/glibc.ts'
import { targets } from '../../scripts/fuzz/targets/index.ts'
import { ROOT } from '../kit/project.ts'

/** Inputs per decoder. `npm run fuzz` runs longer. */
const RUNS = 250

/** A decoder is declared, or is taken from the codec of a table. */
const DECODER =
  /(?:^export (?:function|class|const)|^export const \{.*\b(?:decode|read):) ((?:decode|read|parse|open|from[A-Z])\w*|\w*(?:Reader|Decoder))\b/gm

/** Other parsers are known by their parameters, and the tables of calls by their type. */
const PARSER =
  /^export function (?!is[A-Z]|encode|write)(\w+)\([^)]*\b(?:body|bytes|headers|json|pathAndQuery|texts?): /gm
const CALLS = /^export const (\w+): CallProtocol\b/gm
/** The features that have decoders of their own for what jobs store. */
const FEATURES = ['src/jobs', 'src/ai', 'src/gateways/http2/workers']
const FEATURE_DECODER = /^export function ((?:decode|parse)\w*)/gm

const COMMENT = /^\s*(?:\/\/|\/?\*[* ]).*/gm

/** Without comments, so that a mention does not count as a use. */
function sources(folder: string): string[] {
  return readdirSync(join(ROOT, folder), { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.ts') && !/^[^/]+\/index\.ts$/.test(name))
    .map((name) => readFileSync(join(ROOT, folder, name), 'utf8').replaceAll(COMMENT, ''))
}

describe('arbitrary network input [fast]', () => {
  for (const target of targets) {
    it(`is rejected or survives a round trip: ${target.name}`, () => {
      for (const seed of target.seeds()) assert.ok(target.play(seed), 'an input to begin with is refused')
      for (const input of readCorpus(target.name)) {
        try {
          target.play(input)
        } catch (cause) {
          throw new Error(`${String(cause)}\n${replayInput(target.name, input)}`, { cause })
        }
      }
    })
  }

  it('crashes no decoder under Jazzer.js [slow]', async function () {
    this.timeout(600_000)
    const node = nodeForJazzer()
    if (node === undefined) this.skip()
    const faults: string[] = []
    const names = targets.map(({ name }) => name)
    await fuzz({ node, names, ms: 60_000, runs: RUNS }, ({ name, played, fault }) => {
      if (played! < RUNS) faults.push(`${name} was given ${played} inputs`)
      if (fault !== undefined) faults.push(`${fault.text}\n${replayInput(name, fault.input)}`)
    })
    assert.deepEqual(faults, [])
  })

  it('is tried on every wire decoder, directly or through another', () => {
    const tried = sources('scripts/fuzz/targets').join('\n')
    const protocols = sources('protocols').join('\n')
    const times = (name: string, text: string): number => text.match(new RegExp(`\\b${name}\\b`, 'g'))?.length ?? 0
    // Do not count the declaration itself.
    const forgottenIn = (text: string, pattern: RegExp): string[] =>
      Array.from(text.matchAll(pattern), ([, name]) => name!).filter(
        (name) => times(name, tried) === 0 && times(name, text) < 2
      )
    assert.ok(protocols.match(DECODER)!.length > 50)
    const forgotten = [
      ...[DECODER, PARSER, CALLS].flatMap((pattern) => forgottenIn(protocols, pattern)),
      ...FEATURES.flatMap(sources).flatMap((file) => forgottenIn(file, FEATURE_DECODER))
    ]
    assert.deepEqual(forgotten, [])
  })
})
