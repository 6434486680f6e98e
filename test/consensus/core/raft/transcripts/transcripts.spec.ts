import assert from 'node:assert/strict'
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { type Act, format, parse } from './script.ts'
import { Stage } from './stage.ts'

/**
 * Readable Raft scenarios, with commands above the line and output below. UPDATE_TRANSCRIPTS=1 rewrites the output;
 * review any difference as a change of behaviour.
 */
const folder = new URL('./', import.meta.url)

/** Runs the script and returns its steps with their actual output. */
function played(acts: readonly Act[]): Act[] {
  const stage = new Stage()
  return acts.map((act) => ({ ...act, outcome: act.commands.flatMap((command) => stage.play(command)) }))
}

describe('the transcript', () => {
  for (const name of readdirSync(folder).filter((file) => file.endsWith('.txt'))) {
    it(`${name} matches its recorded output`, () => {
      const file = new URL(name, folder)
      const text = readFileSync(file, 'utf8')
      const now = format(played(parse(text)))
      if (process.env['UPDATE_TRANSCRIPTS']) writeFileSync(file, now)
      else assert.equal(text, now)
    })
  }

  it('rejects unknown commands', () => {
    assert.throws(() => played(parse('group a b\n\ndance a\n')), /unknown command dance/)
    assert.throws(() => played(parse('group a b\n\ncampaign c\n')), /unknown node c/)
  })
})
