//! `git add .` takes the settings and values that commands write, but none of their secrets.

use super::*;

/// Returns the files that `git add .` would add in `dir`.
fn list_added(dir: &Path) -> Vec<String> {
    let git = |line: &str| {
        let mut command = clean_command("git");
        let output = command.args(line.split(' ')).current_dir(dir).output();
        let output = output.expect("git is installed");
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).expect("text")
    };
    git("init --quiet");
    let files = git("ls-files --others --exclude-per-directory=.gitignore");
    files.lines().map(str::to_owned).collect()
}

#[test]
fn only_the_settings_of_machines_are_added_also_in_a_directory_without_gitignore() {
    let temporary = tempfile::tempdir().expect("a directory");
    let dir = temporary.path();
    run(dir, "synod init shop --node a.example,us", 0);
    let mut expected = vec!["shop/.gitignore", "shop/n1/synod.toml", "shop/prometheus.yaml"];
    assert_eq!(list_added(dir), expected);

    expected.insert(2, "shop/n2/synod.toml");
    for line in [
        "synod init shop --offline --add-node b.example,eu",
        "synod certs renew --offline --dir shop",
        "synod certs client --offline --dir shop --name app",
        "synod certs node --offline --dir shop/ca --cluster shop --node 1 --region us",
    ] {
        fs::remove_file(dir.join("shop/.gitignore")).expect("removed");
        run(dir, line, 0);
        assert_eq!(list_added(dir), expected, "{line}");
    }
}

#[test]
fn only_the_values_of_kubernetes_are_added() {
    let temporary = tempfile::tempdir().expect("a directory");
    let dir = temporary.path();
    run(dir, "synod init shop --kubernetes --image synod --region us=3", 0);
    run(dir, "synod init shop --offline --add-node us", 0);
    run(dir, "synod certs client --offline --dir shop --name app", 0);
    assert_eq!(
        list_added(dir),
        ["shop/.gitignore", "shop/prometheus.yaml", "shop/us/values.yaml"]
    );
}

#[test]
fn the_keys_beside_any_ca_and_the_files_of_dev_are_not_added() {
    let temporary = tempfile::tempdir().expect("a directory");
    let dir = temporary.path();
    let _node = start_dev(dir, &dev_command());
    fs::write(dir.join(".gitignore"), "/own\n").expect("written");
    fs::write(dir.join("own"), "").expect("written");
    run(dir, "synod certs ca --dir . --cluster orders", 0);
    run(dir, "synod certs client --dir . --name app", 0);
    assert_eq!(list_added(dir), [".gitignore", "ca.pem", "client-app.pem"]);
}
