# SPDX-License-Identifier: Apache-2.0
name: Bug
description: Holdfast does something else than its manual says.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: For a security hole, follow SECURITY.md instead. Remove passwords, tokens and private names from what you paste.
  - type: textarea
    id: problem
    attributes:
      label: What happened, and what did you expect?
      description: Include the error or the log, and any deployment or outage at that time.
    validations:
      required: true
  - type: textarea
    id: steps
    attributes:
      label: How can we repeat it?
      description: A short program or commands. For `make chaos` or `make soak`, the printed command with its seed.
  - type: textarea
    id: versions
    attributes:
      label: Versions
      description: Holdfast in each process, Swift, the operating system, the store, and any pooler or proxy.
    validations:
      required: true
  - type: textarea
    id: doctor
    attributes:
      label: Output of holdfast doctor
      render: text
