/** `phoenix data`: backs up, restores, verifies and repairs a data folder. */

import { plural } from '../../base/plural.ts'
import { formatSize } from '../../base/units.ts'
import type { DamageReport, MaintenanceOptions } from '../../node/data-folder.ts'
import { FAULTS, REPAIR_ADVICE } from '../../storage/errors.ts'
import { escapeControls } from '../../telemetry/escape.ts'
import type { Cli, Register } from '../cli.ts'
import { examples, withData } from '../options.ts'
import { Output } from '../output.ts'
import { dataOf } from '../settings/data-folder.ts'
import { withStoppedNode } from '../stopped-node.ts'

interface Flags {
  data?: string
  json?: boolean
}

const PROGRESS_INTERVAL_MS = 1_000

export const data: Register = (program, cli) => {
  const group = program.command('data').description('Back up, restore, verify and repair a data folder')
  const load = () => import('../../node/data-folder.ts')

  withData(group.command('backup').description('Write a backup of a running or stopped node'))
    .argument('<file>', 'the archive to create or replace')
    .addHelpText('after', examples('data backup node.tar.gz --data ./data'))
    .action(async (file: string, flags: Flags) => {
      const { backupData } = await load()
      const output = new Output(cli, flags)
      const result = await backupData(await dataOf(cli, flags), file, optionsOf(cli, output))
      const { files, path, bytes, sha256, kept } = result
      output.value(result, `Backed up ${plural(files, 'file')} to ${path} (${formatSize(bytes)}).\nSHA-256 ${sha256}`)
      if (kept !== undefined)
        output.note(`The store was repaired, restored or replaced since the previous backup, which is kept as ${kept}.`)
    })

  withData(group.command('restore').description('Unpack a backup into an empty data folder'))
    .argument('<file>', 'an archive written by `phoenix data backup`')
    .addHelpText('after', examples('data restore node.tar.gz --data ./data'))
    .action(async (file: string, flags: Flags) => {
      const { restoreData } = await load()
      const output = new Output(cli, flags)
      const dataDir = await dataOf(cli, flags)
      const files = await restoreData(dataDir, file, optionsOf(cli, output))
      output.value({ dataDir, files }, `Restored ${plural(files, 'file')} to ${dataDir}.`)
      output.note('The folder has the identity of the original node. Stop that node before you start this one.')
    })

  withData(group.command('verify').description('Check a running or stopped node for missing and damaged files'))
    .addHelpText('after', '\nChanges nothing. The exit code is 1 if a file is missing or damaged.')
    .action(async (flags: Flags) => {
      const { verifyData, damageError } = await load()
      const output = new Output(cli, flags)
      const dataDir = await dataOf(cli, flags)
      const result = await verifyData(dataDir, optionsOf(cli, output))
      const { ok, files, bytes, damage, unchecked } = result
      output.value(
        result,
        ok ? `No damage in ${plural(files, 'file')} (${formatSize(bytes)}).` : damage.map(describe).join('\n')
      )
      for (const file of unchecked) output.note(`${file} is encrypted. Set PHOENIX_PASSPHRASE to check it too.`)
      if (!ok) throw damageError(dataDir, damage[0]!, REPAIR_ADVICE)
    })

  withData(group.command('repair').description("Give up a stopped node's damaged records so that it starts again"))
    .addHelpText('after', '\nKeeps the damaged files. `phoenix data verify` shows beforehand what may be lost.')
    .action(async (flags: Flags) => {
      const { repairData } = await load()
      const output = new Output(cli, flags)
      const dataDir = await dataOf(cli, flags)
      const damage = await withStoppedNode('phoenix data repair', dataDir, repairData(dataDir, optionsOf(cli, output)))
      output.value({ repaired: damage.length > 0, damage }, [...damage.map(describe), summaryOf(damage)].join('\n'))
    })
}

function optionsOf({ env, signal }: Cli, output: Output): MaintenanceOptions {
  let shown = performance.now()
  return {
    signal,
    passphrase: env.PHOENIX_PASSPHRASE || undefined,
    onProgress({ phase, done, total }) {
      if (performance.now() - shown < PROGRESS_INTERVAL_MS) return
      shown = performance.now()
      output.note(`${phase}: ${formatSize(done)} of ${formatSize(total)}`)
    }
  }
}

function describe({ file, offset, bytes, keys, loss, original, reason }: DamageReport): string {
  const range = bytes === 0 ? `unreadable from byte ${offset}` : `${bytes} damaged bytes from byte ${offset}`
  const lines = [
    reason === undefined ? `${file}: ${range}` : `${file} ${FAULTS[reason]}`,
    ...keys.map((key) => `  key       ${key}`),
    ...loss.map((text) => `  loss      ${text}`)
  ]
  if (original !== undefined) lines.push(`  original  ${original}`)
  return lines.map(escapeControls).join('\n')
}

function summaryOf(repaired: readonly DamageReport[]): string {
  if (repaired.length === 0) return 'No damage found. Nothing was changed.'
  // The files in groups/ describe the store and hold none of its data.
  const lossy = repaired.some(({ file }) => !file.startsWith('groups/'))
  return [
    `Repaired${lossy ? ' by giving up the data listed above' : ''}. The node can start again.`,
    'Keep the backups from before the repair: they may hold data that this folder lacks.'
  ].join('\n')
}
