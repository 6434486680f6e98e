/** `phoenix doctor`: runs the checks in ../checks and prints their findings. */

import { MeshError } from '../../../protocols/errors.ts'
import type { Finding } from '../checks/types.ts'
import type { Register } from '../cli.ts'
import { Output } from '../output.ts'
import type { NodeFlags } from '../settings/flags.ts'
import { withNodeFlags } from './start.ts'

export const doctor: Register = (program, cli) => {
  withNodeFlags(program.command('doctor').description('Check that a node can run here, and suggest fixes'))
    .addHelpText(
      'after',
      '\nReads the same flags, variables and files as start. Exits with 1 if a check fails.\n\nExample:\n  $ phoenix doctor --listen /ip4/0.0.0.0/tcp/4001 --bootstrap ./peers.txt'
    )
    .action(async (flags: NodeFlags & { json?: boolean }) => {
      const output = new Output(cli, flags)
      const { readSettings } = await import('../settings/settings.ts')
      const { checks } = await import('../checks/checks.ts')
      const { meshSettings } = await import('../../node/mesh-settings.ts')
      const settings = await readSettings(flags, cli.env)
      const { config, enrolment } = await meshSettings(settings.options, settings.config).catch((error: MeshError) => {
        if (error.code === 'ERR_CONFIG') throw error
        // The checks of the data folder explain this fault.
        return { config: settings.config, enrolment: undefined }
      })
      const findings: Finding[] = []
      for (const check of checks) findings.push(...(await check(config, cli.signal, enrolment)))
      output.value(findings, findings.map(line).join('\n'))
      const failures = findings.filter(({ status }) => status === 'failure')
      if (failures.length > 0) {
        const failed = failures.map(({ check }) => check)
        throw new MeshError(
          'ERR_CONFIG',
          `${failures.length} of ${findings.length} checks failed: ${failed.join(', ')}`,
          {
            details: { checks: failed }
          }
        )
      }
    })
}

function line({ check, status, found, remedy }: Finding): string {
  const advice = remedy === '' ? '' : `\n          → ${remedy}`
  return `${status.padEnd(8)}  ${check}: ${found}${advice}`
}
