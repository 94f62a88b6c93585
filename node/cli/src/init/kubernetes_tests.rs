//! Tests of `synod init --kubernetes`, and of the commands that use its directory.
