name: Bug report
description: Synod fails, or behaves differently from its documentation or from etcd.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: >-
        Report a vulnerability, or a way to lose or forge an acknowledged write, through the private form in the
        repository's security tab instead.
  - type: textarea
    id: problem
    attributes:
      label: What happened, and what did you expect?
      description: Include the exact error message, and the time with its time zone.
    validations:
      required: true
  - type: textarea
    id: steps
    attributes:
      label: How can it be reproduced?
      description: Name the clients and their versions, and any recent change to the cluster.
  - type: input
    id: version
    attributes:
      label: Version and installation
      description: The output of `synod --version`, and how you run it (package, Helm chart, operator or binary).
    validations:
      required: true
  - type: textarea
    id: bundle
    attributes:
      label: Support bundle
      description: |
        Run `synod support-bundle --out support.tar.gz` before you restart anything, and drag the file here. The command
        needs no quorum. Add `--endpoints` and `--token-file` to include the nodes on other machines.

        The bundle has no keys, values, tokens, passwords or private keys. It does have addresses, paths, and the names
        of nodes, keyspaces and clients, and attachments are public, so look through it first.

        If a node has exited, also attach the end of its log. Logs are not redacted.
    validations:
      required: true
